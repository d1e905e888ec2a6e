//! The table of settings. `docs/reference/settings.md` is checked against it.

/// One setting: a flag `--x-y` and a variable `FLOWER_X_Y`.
#[derive(Debug, Clone, Copy)]
pub struct Setting {
    /// Name of the flag, without dashes in front.
    pub flag: &'static str,
    /// What kind of value it takes.
    pub value: &'static str,
    /// Default; empty when there is none or it follows from something else.
    pub default: &'static str,
    /// What it does, for people.
    pub help: &'static str,
}

impl Setting {
    /// Name of the variable.
    pub fn variable(&self) -> String {
        format!("FLOWER_{}", self.flag.replace('-', "_").to_uppercase())
    }

    /// The clap flag.
    pub fn arg(&self) -> clap::Arg {
        let variable = self.variable();
        let default = if self.default.is_empty() {
            String::new()
        } else {
            format!(", default {}", self.default)
        };
        clap::Arg::new(self.flag)
            .long(self.flag)
            .value_name(self.value)
            .help(format!("{} [{variable}{default}]", self.help))
    }
}

const fn setting(
    flag: &'static str,
    value: &'static str,
    default: &'static str,
    help: &'static str,
) -> Setting {
    Setting {
        flag,
        value,
        default,
        help,
    }
}

/// Every setting of `flower serve`.
pub const SETTINGS: &[Setting] = &[
    setting(
        "data",
        "DIR",
        "/var/lib/flower",
        "Data directory; created if missing",
    ),
    setting(
        "name",
        "NAME",
        "",
        "Node name in reports and logs; defaults to the hostname",
    ),
    setting(
        "group",
        "NUMBER",
        "0",
        "Raft group that this node belongs to",
    ),
    setting(
        "advertise",
        "HOST:PORT",
        "",
        "Address that peers use to reach this node, such as db-0:7701 or [::1]:7701; defaults to \
         NAME:PEER_PORT",
    ),
    setting(
        "listen",
        "ADDRESS",
        "::",
        "IP address to listen on; `::` accepts IPv6 and IPv4, or only IPv4 on a host without IPv6",
    ),
    setting("client-port", "PORT", "7700", "Client API port"),
    setting(
        "peer-port",
        "PORT",
        "7701",
        "Port for replication between members",
    ),
    setting(
        "admin-port",
        "PORT",
        "7702",
        "Port for the admin API, health probes and metrics",
    ),
    setting(
        "auth-dir",
        "DIR",
        "",
        "Directory with the token files client, admin and peer (one token per line) and \
         optionally grants (named tokens), which are reloaded on change. Required unless the node \
         listens on loopback",
    ),
    setting(
        "tls-dir",
        "DIR",
        "",
        "Directory with tls.crt, tls.key, ca.crt and optionally mode, which are reloaded on \
         change. Enables TLS",
    ),
    setting(
        "backup-url",
        "URL",
        "",
        "Enables backups to s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or \
         file:///PATH",
    ),
    setting(
        "backup-endpoint",
        "URL",
        "",
        "Endpoint of the backup store, if it is not the provider's public one",
    ),
    setting(
        "backup-region",
        "NAME",
        "",
        "S3 region of the backup store; defaults to us-east-1",
    ),
    setting(
        "backup-credentials-dir",
        "DIR",
        "",
        "Directory with one file per credential for the backup store, such as AWS_ACCESS_KEY_ID",
    ),
    setting(
        "backup-workload-identity",
        "false|true",
        "false",
        "Allow backup credentials from the environment and the cloud's metadata service",
    ),
    setting(
        "backup-keys-file",
        "FILE",
        "",
        "Encrypt backups with the first key in this file, which has one 256-bit key per line",
    ),
    setting(
        "backup-schedule",
        "CRON",
        "0 2 * * *",
        "Schedule of backup snapshots, in UTC",
    ),
    setting(
        "backup-drill-schedule",
        "CRON",
        flower_api::backup::DRILL_SCHEDULE,
        "Schedule of restore drills, in UTC. The first follows the first snapshot",
    ),
    setting(
        "backup-retention-ms",
        "MILLISECONDS",
        "604800000",
        "How far back a restore can go",
    ),
    setting(
        "backup-interval-ms",
        "MILLISECONDS",
        "2000",
        "How often new log entries are archived",
    ),
    setting(
        "backup-keep-daily",
        "NUMBER",
        "0",
        "Days for which the state at midnight UTC is kept, beyond the retention",
    ),
    setting(
        "backup-keep-monthly",
        "NUMBER",
        "0",
        "Months whose first daily state is kept",
    ),
    setting(
        "backup-keep-yearly",
        "NUMBER",
        "0",
        "Years whose first daily state is kept",
    ),
    setting(
        "backup-copy-url",
        "URL",
        "",
        "A second store that receives a copy of the archive. Nodes never delete there",
    ),
    setting(
        "backup-copy-endpoint",
        "URL",
        "",
        "Endpoint of the second store, if it is not the provider's public one",
    ),
    setting(
        "backup-copy-region",
        "NAME",
        "",
        "S3 region of the second store; defaults to us-east-1",
    ),
    setting(
        "backup-copy-credentials-dir",
        "DIR",
        "",
        "Directory with one file per credential for the second store",
    ),
    setting(
        "backup-copy-workload-identity",
        "false|true",
        "false",
        "Allow credentials for the second store from the environment and the cloud's metadata \
         service",
    ),
    setting(
        "files-url",
        "URL",
        "",
        "Enables files, and stores their bytes at s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, \
         az://CONTAINER/PREFIX or file:///PATH. `flower dev` uses a folder of its data directory",
    ),
    setting(
        "files-endpoint",
        "URL",
        "",
        "Endpoint of the file store, if it is not the provider's public one",
    ),
    setting(
        "files-region",
        "NAME",
        "",
        "S3 region of the file store; defaults to us-east-1",
    ),
    setting(
        "files-credentials-dir",
        "DIR",
        "",
        "Directory with one file per credential for the file store, such as AWS_ACCESS_KEY_ID",
    ),
    setting(
        "files-workload-identity",
        "false|true",
        "false",
        "Allow credentials for the file store from the environment and the cloud's metadata service",
    ),
    setting(
        "files-backup",
        "true|false",
        "true",
        "Whether backups hold the bytes of files. Turn it off only for a file store that is replicated",
    ),
    setting(
        "files-grace-ms",
        "MILLISECONDS",
        "86400000",
        "How long the bytes of a deleted file outlast the last backup that has it. Use at least \
         an hour, except in tests",
    ),
    setting(
        "profile",
        "standard|small",
        "standard",
        "Memory profile; `small` lowers the default limits to fit a memory limit of 128 MiB",
    ),
    setting(
        "cache-mode",
        "auto|fixed",
        "auto",
        "Size caches from the memory limit (auto) or from explicit settings (fixed)",
    ),
    setting(
        "page-cache-bytes",
        "BYTES",
        "",
        "Size of the state.redb page cache when cache-mode is fixed",
    ),
    setting(
        "value-cache-bytes",
        "BYTES",
        "",
        "Size of the value cache when cache-mode is fixed",
    ),
    setting(
        "headroom-percent",
        "PERCENT",
        "20",
        "Share of the memory limit that the caches leave to the kernel's file cache and to load",
    ),
    setting(
        "memory-limit-bytes",
        "BYTES",
        "",
        "Memory limit; defaults to the lowest cgroup limit or the host's memory. Required on \
         systems other than Linux",
    ),
    setting(
        "snapshot-after-log-bytes",
        "BYTES",
        "16Mi",
        "Compact the Raft log after it has grown by this many bytes",
    ),
    setting(
        "log-retention-bytes",
        "BYTES",
        "",
        "Most Raft log to retain for an absent or lagging voter, within the free space; defaults \
         to twice the stored data, and at least 16 times FLOWER_SNAPSHOT_AFTER_LOG_BYTES",
    ),
    setting(
        "snapshot-bandwidth",
        "BYTES",
        "256Mi",
        "Limit on outgoing snapshot transfers, per second",
    ),
    setting(
        "receipt-retention-ms",
        "MILLISECONDS",
        "86400000",
        "How long a mutation's outcome is retained for retries with the same idempotency key",
    ),
    setting(
        "workers",
        "NUMBER",
        "",
        "Fixed number of JavaScript worker threads; by default there are at least 3, and more as \
         far as the load needs them and the CPUs and the memory allow",
    ),
    setting(
        "recent-writes-bytes",
        "BYTES",
        "",
        "Memory for recently written keys, used to invalidate cached queries and watches; \
         defaults to 1/128 of the value cache's share",
    ),
    setting(
        "query-cache-bytes",
        "BYTES",
        "",
        "Size of the query result cache; defaults to 1/8 of the value cache's share",
    ),
    setting(
        "cors-origins",
        "ORIGINS",
        "",
        "Comma-separated browser origins allowed to call the client API, or * for all; \
         http://localhost:* matches any port. Defaults to none, or to loopback origins in \
         `flower dev`",
    ),
    setting(
        "jwt-issuer",
        "TEXT",
        "",
        "Required `iss` claim of end-user tokens; without it, none are accepted",
    ),
    setting(
        "jwt-audience",
        "TEXT",
        "",
        "Required `aud` claim of end-user tokens",
    ),
    setting(
        "jwt-extra-audiences",
        "LIST",
        "",
        "Further accepted audiences, separated by commas",
    ),
    setting(
        "jwt-audience-claim",
        "NAME",
        "aud",
        "Claim that holds the audience, such as `azp` or `client_id`",
    ),
    setting(
        "jwt-jwks-url",
        "URL",
        "",
        "The identity provider's JWKS endpoint",
    ),
    setting(
        "jwt-keys-file",
        "FILE",
        "",
        "A JWKS or PEM public keys, instead of an endpoint; reloaded when it changes",
    ),
    setting(
        "jwt-partition-claim",
        "NAME",
        "partition",
        "Claim that names a user's partitions, or a path such as `o.id`; a token without it is \
         limited to `_`",
    ),
    setting(
        "jwt-escape-partitions",
        "true|false",
        "false",
        "Whether that claim holds tenant ids such as `org_Ab12`, which are escaped to give \
         partition names",
    ),
    setting(
        "anonymous",
        "MODE",
        "auto",
        "Whether callers without a token may use functions that allow anyone: true, false, or \
         auto, which is true if an issuer is set",
    ),
    setting(
        "client-address-header",
        "NAME",
        "",
        "Header in which a proxy reports an anonymous client's address, such as X-Forwarded-For",
    ),
    setting(
        "client-address-hops",
        "NUMBER",
        "1",
        "Position of the client's address in that header, counted from the end",
    ),
    setting(
        "public-url",
        "URL",
        "",
        "Origin at which clients reach the cluster, for the URLs that actions see",
    ),
    setting(
        "limit-caller-rate",
        "NUMBER",
        "100",
        "Requests per second for each end user or anonymous address",
    ),
    setting(
        "limit-caller-watches",
        "NUMBER",
        "100",
        "Open watch streams for each end user or anonymous address",
    ),
    setting(
        "watch-heartbeat-ms",
        "MILLISECONDS",
        "10000",
        "Interval between heartbeats on an idle watch",
    ),
    setting(
        "client-stall-ms",
        "MILLISECONDS",
        "30000",
        "Disconnect a client that reads none of its pending data for this long",
    ),
    setting(
        "http-idle-timeout-ms",
        "MILLISECONDS",
        "75000",
        "How long an idle HTTP/1.1 connection stays open; set it above the idle timeout of your \
         load balancer",
    ),
    setting(
        "connection-age-ms",
        "MILLISECONDS",
        "300000",
        "Age by which an HTTP/1.1 client or a watch is asked to reconnect, which spreads the load \
         over nodes that started later; 0 turns that off",
    ),
    setting(
        "rebalance-http2",
        "off|on",
        "off",
        "Whether HTTP/2 connections get GOAWAY at that age, on which some clients fail a call",
    ),
    setting("log-format", "json|text", "json", "Log format"),
    setting(
        "log",
        "FILTER",
        "info,openraft=warn",
        "Log filter: a comma-separated list of levels or target=level pairs",
    ),
    setting(
        "join-cluster",
        "true|false",
        "false",
        "In groups other than 0: stay unready until group 0 has registered this group",
    ),
    setting(
        "hold-jobs",
        "true|false",
        "false",
        "Run no timers, cron schedules, migrations or expiry, and deliver no queue messages; set it on every node",
    ),
    setting(
        "storage-format",
        "auto|plain|dense",
        "auto",
        "dense converts a plain state file at startup; the other values leave a file as it is",
    ),
    setting(
        "storage-checksums",
        "auto|on|off",
        "auto",
        "Has no effect: every state file has page checksums",
    ),
    setting(
        "error-details",
        "on|off",
        "off",
        "Include uncaught exceptions and stack traces in error responses; for development",
    ),
    setting(
        "stop-grace-ms",
        "MILLISECONDS",
        "5000",
        "How long a stopping node keeps serving and forwarding requests after it reports not \
         ready. With 0, it does not wait for running jobs either",
    ),
    setting(
        "limit-heap",
        "BYTES",
        "32Mi",
        "Maximum JavaScript heap per worker",
    ),
    setting(
        "limit-wall-ms",
        "MILLISECONDS",
        "1000",
        "Maximum duration of one evaluation, without its waits for the disk",
    ),
    setting(
        "limit-gas",
        "NUMBER",
        "20000",
        "Maximum gas per evaluation; one unit is about 10,000 operations",
    ),
    setting(
        "limit-args",
        "BYTES",
        "1Mi",
        "Maximum size of a call's arguments",
    ),
    setting(
        "limit-result",
        "BYTES",
        "8Mi",
        "Maximum size of a call's result",
    ),
    setting("limit-record", "BYTES", "256Ki", "Maximum size of a record"),
    setting("limit-bundle", "BYTES", "8Mi", "Maximum size of a bundle"),
    setting(
        "limit-rows-read",
        "NUMBER",
        "32000",
        "Maximum rows read per call",
    ),
    setting(
        "limit-bytes-read",
        "BYTES",
        "16Mi",
        "Maximum bytes read per call",
    ),
    setting(
        "limit-rows-written",
        "NUMBER",
        "16000",
        "Maximum rows written per mutation",
    ),
    setting(
        "limit-bytes-written",
        "BYTES",
        "16Mi",
        "Maximum bytes written per mutation",
    ),
    setting(
        "limit-ranges",
        "NUMBER",
        "4096",
        "Maximum ranges opened per call",
    ),
    setting(
        "limit-cells",
        "NUMBER",
        "10000",
        "Maximum derived values evaluated per call",
    ),
    setting(
        "limit-queue",
        "NUMBER",
        "1024",
        "Maximum queued mutations, and maximum queued queries; further ones get status 429",
    ),
    setting(
        "limit-connections",
        "NUMBER",
        "2048",
        "Maximum connections on each of the client and admin ports; at the limit, the \
         longest-idle connection is closed. Lowered at startup if the open-file limit is too \
         small",
    ),
    setting(
        "limit-unread",
        "BYTES",
        "64Mi",
        "Maximum memory for responses that clients have not read; above it, stalled connections \
         are closed or, if there are none, requests with large responses get status 429",
    ),
    setting(
        "limit-watches",
        "NUMBER",
        "1024",
        "Maximum open watches; further ones get status 429. If unset, the standard profile \
         raises it with the memory limit, to over 10,000 at 512 MiB",
    ),
    setting(
        "limit-watch-queries",
        "NUMBER",
        "1000",
        "Maximum queries per watch",
    ),
    setting(
        "limit-watch-step",
        "BYTES",
        "8Mi",
        "Maximum total size of the results in one watch update",
    ),
    setting(
        "limit-watch-opens",
        "NUMBER",
        "100",
        "Maximum watches opened per second; further ones get status 429 with Retry-After. If \
         unset, it rises to a tenth of the automatic watch limit",
    ),
    setting(
        "limit-actions",
        "NUMBER",
        "1024",
        "Maximum actions and endpoints running at once; further calls get status 429. Scheduled \
         actions, and each named partition, can use half",
    ),
    setting(
        "limit-action-body",
        "BYTES",
        "2Mi",
        "Maximum size of a body that an endpoint or a fetch does not stream",
    ),
    setting(
        "app-env",
        "PATH",
        "",
        "The application's variables and secrets: a directory with a file for each, or a .env \
         file. Each action reads the current values",
    ),
    setting(
        "dev-secrets",
        "on|off",
        "off",
        "Give the secrets of @flower/auth publicly known defaults, as flower dev does. Ignored \
         with FLOWER_AUTH_DIR",
    ),
    setting(
        "egress-allow",
        "LIST",
        "",
        "Private, loopback and link-local destinations that actions may fetch: addresses, \
         networks, host names and patterns such as *.svc.cluster.local, separated by commas",
    ),
    setting(
        "egress-deny",
        "LIST",
        "",
        "Destinations that actions must not fetch, even if they are public or allowed, in the \
         format of FLOWER_EGRESS_ALLOW",
    ),
    setting(
        "egress-ca-file",
        "PATH",
        "",
        "PEM file of CAs that fetch trusts in addition to the system's. A change needs no restart",
    ),
    setting(
        "otlp-endpoint",
        "URL",
        "",
        "OTLP/HTTP receiver for traces, such as http://collector:4318; it overrides OTEL_EXPORTER_OTLP_ENDPOINT",
    ),
    setting(
        "trace-percent",
        "NUMBER",
        "1",
        "Percentage of calls without a traceparent header that are traced",
    ),
];
