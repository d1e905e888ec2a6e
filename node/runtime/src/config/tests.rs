//! Table-driven tests of settings validation.

use flower_api::limits::KIB;

use super::*;

fn given(pairs: &[(&'static str, &str)]) -> RawSettings {
    let known = |name: &str| SETTINGS.iter().any(|s| s.flag == name);
    assert!(pairs.iter().all(|(name, _)| known(name)));
    let listed = pairs
        .iter()
        .map(|(name, value)| (*name, ((*value).to_owned(), Source::Environment)));
    RawSettings(listed.collect())
}

fn config(pairs: &[(&'static str, &str)]) -> Result<Config, String> {
    let mut all = vec![("auth-dir", "/auth")];
    all.extend(pairs);
    Config::from_given(&given(&all), "host-1").map_err(|e| e.to_string())
}

#[test]
fn defaults_match_the_limit_constants() {
    let config = config(&[]).unwrap();
    assert_eq!(config.limits, CallLimits::default());
    assert_eq!(config.limits.engine(), flower_engine::js::Limits::default());
    assert_eq!(config.cache, CachePolicy::default());
    assert_eq!(config.workload(), Workload::default());
    assert_eq!(config.watches, WatchLimits::default());
    assert_eq!(config.cors, CorsOrigins::default());
    assert_eq!(config.receipt_retention_ms, limits::RECEIPT_RETENTION_MS);
    assert_eq!(
        config.snapshot_after_log_bytes,
        limits::SNAPSHOT_AFTER_LOG_BYTES
    );
    let ports = flower_api::ports::CLIENT..=flower_api::ports::ADMIN;
    assert_eq!(config.ports.client..=config.ports.admin, ports);
    assert_eq!(config.ports.peer, flower_api::ports::PEER);
    assert_eq!(config.name, "host-1");
    assert_eq!(config.advertise, "host-1:7701");
}

#[test]
fn values_are_read() {
    let config = config(&[
        ("name", "db-g0-1"),
        ("peer-port", "9001"),
        ("limit-record", "128Ki"),
        ("cache-mode", "fixed"),
        ("page-cache-bytes", "67108864"),
        ("value-cache-bytes", "32Mi"),
        ("log-format", "text"),
        ("memory-limit-bytes", "512Mi"),
    ])
    .unwrap();
    assert_eq!(config.advertise, "db-g0-1:9001");
    assert_eq!(config.limits.record, 128 * KIB);
    assert_eq!(config.memory_limit_bytes, Some(512 * MIB));
    assert_eq!(config.log_format, LogFormat::Text);
    let fixed = CachePolicy::Fixed {
        page_cache_bytes: 64 * MIB,
        value_cache_bytes: 32 * MIB,
        headroom_percent: 20,
    };
    assert_eq!(config.cache, fixed);
}

#[test]
fn the_operator_reads_the_workload_as_the_node_does() {
    let pairs = [
        ("workers", "10"),
        ("limit-heap", "16Mi"),
        ("recent-writes-bytes", "2Mi"),
        ("query-cache-bytes", "3145728"),
    ];
    let expected = Workload {
        workers: 10,
        heap_bytes: 16 * MIB,
        recent_bytes: Some(2 * MIB),
        query_cache_bytes: Some(3 * MIB),
    };
    assert_eq!(config(&pairs).unwrap().workload(), expected);
    let value = |name: &str| {
        let setting = SETTINGS.iter().find(|setting| setting.variable() == name)?;
        let given = pairs.iter().find(|(flag, _)| *flag == setting.flag)?;
        Some(given.1)
    };
    assert_eq!(Workload::of_variables(value), expected);
}

#[test]
fn limits_reach_the_components_that_enforce_them() {
    let config = config(&[
        ("limit-cells", "7"),
        ("limit-wall-ms", "1500"),
        ("limit-connections", "10"),
        ("limit-unread", "11Mi"),
    ])
    .unwrap();
    let served = ServeSettings::from(&config);
    assert_eq!(served.limits, config.limits.engine());
    let build = served.limits.build;
    assert_eq!(
        (served.limits.cells, build.cells, build.wall_ms),
        (7, 100_000, 15_000)
    );
    assert_eq!((served.connections, served.unread_bytes), (10, 11 * MIB));
}

#[test]
fn errors_name_the_setting_and_its_range() {
    let table: &[(&[(&'static str, &str)], &str)] = &[
        (
            &[("client-port", "70000")],
            "FLOWER_CLIENT_PORT is '70000', which is not a whole number from 1 to 65535",
        ),
        (
            &[("client-port", "7701")],
            "FLOWER_CLIENT_PORT 7701, FLOWER_PEER_PORT 7701 and FLOWER_ADMIN_PORT 7702 must differ",
        ),
        (
            &[("workers", "-1")],
            "FLOWER_WORKERS is '-1', which is not a whole number from 1 to 64",
        ),
        (
            &[("limit-record", "2Mi")],
            "FLOWER_LIMIT_RECORD is '2Mi', which is not a size in bytes (with an optional Ki, Mi or Gi suffix) from 1Ki to 768Ki",
        ),
        (
            &[("limit-heap", "32MB")],
            "FLOWER_LIMIT_HEAP is '32MB', which is not a size in bytes (with an optional Ki, Mi or Gi suffix) from 4Mi to 1Gi",
        ),
        (
            &[("listen", "localhost")],
            "FLOWER_LISTEN is 'localhost', which is not an IP address such as 0.0.0.0, :: or 127.0.0.1",
        ),
        (
            &[("advertise", "http://x:1")],
            "FLOWER_ADVERTISE is 'http://x:1', which is not HOST:PORT, such as db-g0-0.db-g0-peers:7701 or [::1]:7701",
        ),
        (
            &[("cache-mode", "big")],
            "FLOWER_CACHE_MODE is 'big', which is not one of auto, fixed",
        ),
        (
            &[("cache-mode", "fixed")],
            "FLOWER_CACHE_MODE is 'fixed', which needs both FLOWER_PAGE_CACHE_BYTES and FLOWER_VALUE_CACHE_BYTES",
        ),
        (
            &[("page-cache-bytes", "64Mi")],
            "FLOWER_PAGE_CACHE_BYTES and FLOWER_VALUE_CACHE_BYTES have no effect while FLOWER_CACHE_MODE is 'auto'; remove them or set FLOWER_CACHE_MODE to 'fixed'",
        ),
    ];
    for (pairs, expected) in table {
        assert_eq!(config(pairs).unwrap_err(), *expected);
    }
    let both = config(&[("workers", "0"), ("log-format", "xml")]).unwrap_err();
    assert_eq!(both.lines().count(), 2, "all of it at once: {both}");
}

#[test]
fn listens_only_on_loopback_without_tokens() {
    let refused = Config::from_given(&given(&[]), "h")
        .unwrap_err()
        .to_string();
    assert!(refused.contains("FLOWER_AUTH_DIR"), "{refused}");
    assert!(Config::from_given(&given(&[("listen", "127.0.0.1")]), "h").is_ok());
    assert!(Config::from_given(&given(&[("listen", "::1")]), "h").is_ok());
}

#[test]
fn rejects_unknown_variables_with_a_suggestion_but_ignores_service_links() {
    let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    let unknown = unknown_variables(&[
        pair("PATH", "/bin"),
        pair("FLOWER_WORKERS", "3"),
        pair("FLOWER_TOKEN", "x"),
        pair("FLOWER_WORKER", "3"),
        pair("FLOWER_CLENT_PORT", "7700"),
        pair("FLOWER_DB_SERVICE_HOST", "10.0.0.1"),
        pair("FLOWER_DB_SERVICE_PORT", "7700"),
        pair("FLOWER_DB_SERVICE_PORT_CLIENT", "7700"),
        pair("FLOWER_DB_PORT", "tcp://10.0.0.1:7700"),
        pair("FLOWER_PORT_7700_TCP_ADDR", "10.0.0.1"),
        pair("FLOWER_OPERATOR_PORT_8080_TCP", "tcp://10.0.0.1:8080"),
    ]);
    assert_eq!(
        unknown,
        [
            "unknown setting FLOWER_WORKER; did you mean FLOWER_WORKERS?",
            "unknown setting FLOWER_CLENT_PORT; did you mean FLOWER_CLIENT_PORT?",
        ]
    );
}

#[test]
fn a_removed_setting_is_named_as_such() {
    for name in flower_api::settings::REMOVED {
        let said = unknown_variables(&[(name.to_owned(), "1".to_owned())]);
        assert!(
            said[0].starts_with(&format!("{name} is no longer a setting")),
            "{said:?}"
        );
    }
}

#[test]
fn every_limit_that_an_error_names_is_a_setting() {
    let known: Vec<String> = SETTINGS.iter().map(Setting::variable).collect();
    assert!(flower_engine::limits::setting::ALL.contains(&"FLOWER_LIMIT_GAS"));
    for name in flower_engine::limits::setting::ALL {
        assert!(known.iter().any(|known| known == name), "{name}");
    }
}

#[test]
fn flags_override_the_environment_and_errors_name_the_flag() {
    let command = clap::Command::new("t").args(SETTINGS.iter().map(Setting::arg));
    let matches = command.get_matches_from(["t", "--workers", "99", "--auth-dir=/a"]);
    let environment = [
        ("FLOWER_WORKERS".to_owned(), "2".to_owned()),
        ("FLOWER_GROUP".to_owned(), "1".to_owned()),
        ("FLOWER_NAME".to_owned(), String::new()),
    ];
    let given = RawSettings::collect(&matches, &environment);
    let refused = Config::from_given(&given, "h").unwrap_err().to_string();
    assert_eq!(
        refused,
        "--workers is '99', which is not a whole number from 1 to 64"
    );
}

#[test]
fn address_settings_accept_ipv6() {
    assert_eq!(config(&[]).unwrap().listen.to_string(), "::");
    for listen in ["::1", "[::1]", "::ffff:127.0.0.1"] {
        let without_tokens = Config::from_given(&given(&[("listen", listen)]), "host");
        assert!(without_tokens.unwrap().listen.is_loopback(), "{listen}");
    }
    for setting in [
        ("advertise", "[::1]:7701"),
        ("advertise", "::1:7701"),
        ("name", "::1"),
    ] {
        assert_eq!(config(&[setting]).unwrap().advertise, "[::1]:7701");
    }
    for invalid in ["::1", "[::1]", "[::1:7701"] {
        assert!(
            config(&[("advertise", invalid)])
                .unwrap_err()
                .contains("HOST:PORT")
        );
    }
    let cors = config(&[("cors-origins", "http://[::1]:*")]).unwrap().cors;
    assert!(cors.allows("http://[::1]:5173") && cors.allows("http://[::1]"));
    assert!(!cors.allows("http://[::2]:5173"));
}
