//! Keeps the documentation in sync: every metric family is in the reference, every alert has a
//! runbook, and every RBAC rule is needed.

use std::{collections::BTreeSet, fs, path::PathBuf};

use serde_json::json;

use super::support::{
    tenants::{self, Fleet},
    test_env::TestEnv,
};

/// The dashboards, with the number of queries that each has at least.
const DASHBOARDS: [(&str, usize); 4] = [
    ("cluster", 21),
    ("footprint", 21),
    ("functions", 7),
    ("tenants", 9),
];

/// The resources that the operator writes by server-side apply.
const APPLIED: [&str; 8] = [
    "statefulsets",
    "services",
    "serviceaccounts",
    "poddisruptionbudgets",
    "podmonitors",
    "networkpolicies",
    "ingresses",
    "httproutes",
];

fn file(path: &str) -> String {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .join("..")
        .join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

#[tokio::test(start_paused = true)]
async fn every_metric_is_documented_and_every_documented_one_exists() {
    let mut env = TestEnv::formed(json!({})).await;
    env.edit(|spec| spec["image"] = json!("registry.example/flower:2"));
    env.uncreatable = vec![1, 2];
    env.run(5).await;
    env.edit(|spec| spec["tls"] = json!({}));
    env.run(1).await;
    let fleet = Fleet::start(env).await;
    fleet.declare("acme", json!({ "group": 9, "deletionProtection": true }));
    tenants::wait(3).await;
    let text = fleet.env.ctx.metrics.text();
    let exported: BTreeSet<&str> = text
        .lines()
        .filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next())
        .collect();
    let reference = file("docs/reference/operator-metrics.md");
    let documented: BTreeSet<&str> = reference
        .lines()
        .filter_map(|line| line.strip_prefix("| `")?.split('`').next())
        .collect();
    assert_eq!(exported, documented);
}

#[test]
fn every_alert_has_a_runbook_and_a_test() {
    let rules = file("charts/flower-operator/rules/flower.yaml");
    let tests = file("charts/flower-operator/tests/rules.yaml");
    let alerts: BTreeSet<&str> = rules
        .lines()
        .filter_map(|line| line.trim().strip_prefix("- alert: "))
        .collect();
    let manual = file("docs/operator/monitoring.md");
    assert!(alerts.len() >= 6);
    for alert in alerts {
        let row = format!("| [{alert}](../runbooks/");
        let (_, rest) = manual.split_once(&row).expect(alert);
        let (link, _) = rest.split_once(')').expect(alert);
        let (page, anchor) = link.split_once('#').expect(alert);
        assert_eq!(anchor, alert.to_lowercase());
        let runbook = file(&format!("docs/runbooks/{page}"));
        assert!(runbook.contains(&format!("\n## {alert}\n")), "{alert}");
        assert!(rules.contains(&format!("RUNBOOKS/{link}\n")), "{alert}");
        assert!(tests.contains(&format!("alertname: {alert}")), "{alert}");
    }
}

/// One store may serve several Kubernetes clusters, in which a source and its standby share a name.
#[test]
fn rules_and_dashboards_tell_kubernetes_clusters_apart() {
    let rules = file("charts/flower-operator/rules/flower.yaml");
    for keyword in [" by (", " on ("] {
        for rest in rules.split(keyword).skip(1) {
            let (labels, _) = rest.split_once(')').expect("a list of labels");
            assert!(
                labels.is_empty() || labels.starts_with("cluster"),
                "{labels}"
            );
        }
    }
    for (name, _) in DASHBOARDS {
        let text = file(&format!("charts/flower-operator/dashboards/{name}.json"));
        // Google's managed Prometheus refuses such a pattern.
        assert!(!text.contains("__name__=~"), "{name}");
        for query in text.lines().filter(|line| line.contains("\"expr\": ")) {
            let scoped = query.matches(r#"{cluster=\"$kubernetes\""#).count();
            assert_eq!(scoped, query.matches('{').count().max(1), "{query}");
        }
    }
}

#[test]
fn the_rules_have_the_default_thresholds_of_the_chart() {
    let rules = file("charts/flower-operator/rules/flower.yaml");
    let values: serde_json::Value =
        serde_saphyr::from_str(&file("charts/flower-operator/values.yaml")).expect("YAML");
    let thresholds = &values["monitoring"]["rules"]["thresholds"];
    for (name, value) in thresholds.as_object().expect("a map") {
        assert!(
            rules.contains(&format!(" {value} # thresholds.{name}\n")),
            "{name}"
        );
    }
}

#[test]
fn dashboard_queries_use_only_documented_metrics() {
    let known = [
        file("docs/reference/metrics.md"),
        file("docs/reference/operator-metrics.md"),
    ]
    .concat();
    for (name, least) in DASHBOARDS {
        let board: serde_json::Value = serde_json::from_str(&file(&format!(
            "charts/flower-operator/dashboards/{name}.json"
        )))
        .expect("JSON");
        let text = board.to_string();
        let mut queries = 0;
        for word in text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_') {
            if !word.starts_with("flower_") || ["flower_cluster", "flower_group"].contains(&word) {
                continue;
            }
            let base = ["_bucket", "_sum", "_count"]
                .iter()
                .find_map(|end| word.strip_suffix(end))
                .unwrap_or(word);
            assert!(
                known.contains(&format!("`{base}`")) || known.contains(&format!("`{word}`")),
                "{name} asks for {word}, which no reference names"
            );
            queries += 1;
        }
        assert!(queries >= least, "{name} has {queries} metrics");
    }
}

/// The rules of the role as (group, resource, verb).
fn role() -> BTreeSet<(String, String, String)> {
    let template = file("charts/flower-operator/templates/_helpers.tpl");
    let begin = template
        .find("{{- define \"flower-operator.rules\" -}}")
        .expect("the rules");
    let body = &template[begin..];
    let body = &body[body.find('\n').expect("a line")..body.find("{{- end -}}").expect("an end")];
    for rule in body.split("- apiGroups:").collect::<Vec<_>>().windows(2) {
        let reason = rule[0].lines().rev().find(|line| !line.trim().is_empty());
        assert!(
            reason.is_some_and(|line| line.starts_with('#')),
            "a rule without a reason: {}",
            rule[1]
        );
    }
    let rules: Vec<serde_json::Value> = serde_saphyr::from_str(body).expect("YAML");
    let texts = |rule: &serde_json::Value, field: &str| -> Vec<String> {
        let items = rule[field].as_array().expect("a list");
        items
            .iter()
            .map(|one| one.as_str().expect("text").to_owned())
            .collect()
    };
    let mut all = BTreeSet::new();
    for rule in &rules {
        for group in texts(rule, "apiGroups") {
            for resource in texts(rule, "resources") {
                for verb in texts(rule, "verbs") {
                    all.insert((group.clone(), resource.clone(), verb));
                }
            }
        }
    }
    all
}

/// The permission that a request to the API server requires.
fn permission_of(method: &str, path: &str) -> Option<(String, String, String)> {
    let parts: Vec<&str> = path.trim_start_matches('/').split('/').collect();
    let (group, rest) = match parts.as_slice() {
        ["api", _, rest @ ..] => ("", rest),
        ["apis", group, _, rest @ ..] => (*group, rest),
        _ => return None,
    };
    let (resource, named) = match rest {
        ["namespaces", _, resource] => ((*resource).to_owned(), false),
        ["namespaces", _, resource, _] => ((*resource).to_owned(), true),
        ["namespaces", _, resource, _, sub] => (format!("{resource}/{sub}"), true),
        _ => return None,
    };
    let verb = match (method, named) {
        ("GET", true) => "get",
        ("GET", false) => "list",
        ("POST", _) => "create",
        ("PUT", _) => "update",
        ("PATCH", _) => "patch",
        ("DELETE", _) => "delete",
        _ => return None,
    };
    Some((group.to_owned(), resource, verb.to_owned()))
}

#[tokio::test(start_paused = true)]
async fn the_role_allows_the_operators_requests_and_little_more() {
    let mut env = TestEnv::sizable(
        json!({ "replicas": 5, "networkPolicy": {}, "app": { "bundle": { "configMapKeyRef": { "name": "a", "key": "b" } } } })).await;
    env.restart_operator();
    env.api
        .0
        .lock()
        .groups
        .push("monitoring.coreos.com/v1".to_owned());
    env.settle().await;
    env.edit(|spec| {
        spec["image"] = json!("registry.example/flower:2");
        spec["replicas"] = json!(3);
        spec["networkPolicy"] = json!(null);
        spec["monitoring"] = json!({ "podMonitor": false });
        spec["volumeClaims"] = json!({ "whenDeleted": "Delete" });
    });
    env.settle().await;
    env.node(1, |node| node.broken = true);
    env.turn();
    env.settle().await;
    env.edit(|spec| {
        spec["resources"] = json!({ "limits": { "memory": "1Gi" } });
        spec["storage"] = json!({ "size": "20Gi" });
        spec["expose"] = super::expose::all_routes();
    });
    env.settle().await;
    env.edit(|spec| spec["expose"] = json!(null));
    env.settle().await;
    super::backup::request(&env, "manual").await;
    env.add_group();
    env.settle().await;
    let mut fleet = Fleet::start(env).await;
    fleet.env.edit(|spec| spec["groups"] = json!(1));
    fleet.run(20).await;
    fleet.declare("acme", json!({ "deletionPolicy": "Delete" }));
    super::restores::declare(&fleet, json!({}));
    tenants::wait(3).await;
    fleet.delete("acme");
    tenants::wait(3).await;
    let log = fleet.env.api.take_log();
    let role = role();
    let called: BTreeSet<_> = log
        .iter()
        .filter_map(|seen| permission_of(&seen.method, &seen.path))
        .collect();
    let missing: Vec<_> = called.difference(&role).collect();
    assert!(missing.is_empty(), "the role lacks {missing:?}");
    // Only the controller uses watches, and an apply needs `create` when the object is new.
    let unused: Vec<_> = role
        .difference(&called)
        .filter(|(_, resource, verb)| {
            let watched = verb == "watch" || verb == "list";
            let repeated_event = resource == "events" && verb == "patch";
            // OwnerReferencesPermissionEnforcement requires it to change an object's owners.
            let owned =
                verb == "delete" && ["secrets", "serviceaccounts"].contains(&resource.as_str());
            !(watched
                || owned
                || repeated_event
                || (verb == "create" && APPLIED.contains(&resource.as_str())))
        })
        .collect();
    assert!(unused.is_empty(), "nobody uses {unused:?}");
}

/// A restarted pod has a new `instance` label, so an unaggregated query grows a series each time.
#[test]
fn every_panel_aggregates() {
    for (name, least) in DASHBOARDS {
        let text = file(&format!("charts/flower-operator/dashboards/{name}.json"));
        let queries: Vec<&str> = text
            .lines()
            .filter_map(|line| line.trim().strip_prefix("\"expr\": \""))
            .collect();
        assert!(queries.len() >= least);
        for query in queries {
            let aggregates = ["sum", "max", "min", "count", "histogram_quantile"];
            let inner = query
                .trim_start_matches("ceil(")
                .trim_start_matches("sort_desc(")
                .trim_start_matches("topk(10, ");
            assert!(
                aggregates.iter().any(|one| inner.starts_with(one)),
                "{query}"
            );
            // A quantile is interpolated within its bucket, which would show 0.5 for a count of 1.
            let of_counts = inner.starts_with("histogram_quantile") && !query.contains("_seconds_");
            assert_eq!(of_counts, query.starts_with("ceil("), "{query}");
        }
    }
}
