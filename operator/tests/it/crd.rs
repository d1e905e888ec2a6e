//! The CRD: its committed copies are up to date, and its validation rules accept and reject the
//! right specs.

use std::{fs, path::PathBuf};

use flower_operator::crd::{FlowerCluster, generate};
use kube::{
    CustomResourceExt,
    core::cel::{Validator, compile_schema},
};
use serde_json::{Value, json};

use super::support::{IMAGE, flower_cluster};

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Compares a file with its expected content, or rewrites it with `UPDATE_GOLDEN=1`.
fn same(path: &PathBuf, expected: &str) {
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        fs::create_dir_all(path.parent().expect("a folder")).expect("the folder");
        fs::write(path, expected).expect("the file");
        return;
    }
    let found = fs::read_to_string(path).unwrap_or_default();
    assert!(
        found == expected,
        "{} is out of date: run `UPDATE_GOLDEN=1 cargo test -p flower-operator` and commit the difference",
        path.display()
    );
}

#[test]
fn committed_files_match_the_generated_crd() {
    let yaml = generate::yaml().expect("YAML");
    same(&root().join("crds/flowerclusters.yaml"), &yaml);
    let chart = generate::chart().expect("YAML");
    assert!(!chart.contains("{{"), "Helm would take it for a template");
    same(
        &root().join("charts/flower-crds/templates/flowerclusters.yaml"),
        &chart,
    );
}

#[test]
fn the_crd_is_small_and_uses_only_formats_known_to_kubernetes() {
    let yaml = generate::yaml().expect("YAML");
    // Helm stores a release in 1 MiB, with the CRDs both as templates and rendered.
    assert!(yaml.len() < 400_000, "{} bytes", yaml.len());
    // Client-side `kubectl apply` copies each CRD into its annotations, which may take 256 KiB.
    let applied = generate::flower_clusters().to_string().len();
    assert!(applied < 200_000, "{applied} bytes");
    assert!(!yaml.contains("format: uint"), "an unsigned format");
    assert!(
        yaml.contains(r#"- "Off""#),
        "YAML 1.1 would read it as false"
    );
    let crd = generate::flower_clusters();
    let version = &crd["spec"]["versions"][0];
    assert!(version["subresources"]["scale"].is_object());
    assert!(version["subresources"]["status"].is_object());
}

/// A value with only the required fields, all of which are objects or strings.
fn minimal(schema: &Value) -> Value {
    if schema["type"] != "object" {
        return json!("x");
    }
    let required = schema["required"].as_array().into_iter().flatten();
    required
        .filter_map(Value::as_str)
        .map(|name| (name, minimal(&schema["properties"][name])))
        .collect()
}

/// One minimal object for each field below `schema` in which the API server stores a null.
/// Fields of a list's elements are left out.
fn nulls(schema: &Value) -> Vec<Value> {
    let mut found = Vec::new();
    for (name, inner) in schema["properties"].as_object().into_iter().flatten() {
        let here = (inner["nullable"] == true).then_some(Value::Null);
        let all = here.into_iter().chain(nulls(inner));
        found.extend(all.map(|value| {
            let mut object = minimal(schema);
            object[name] = value;
            object
        }));
    }
    found
}

#[test]
fn every_null_that_the_api_server_stores_can_be_read() {
    let crd = generate::flower_clusters();
    let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    let specs = nulls(&schema["properties"]["spec"]);
    assert!(specs.len() > 5, "{specs:?}");
    for spec in specs {
        let object = json!({
            "apiVersion": "flowerdb.dev/v1alpha1", "kind": "FlowerCluster",
            "metadata": { "name": "orders" }, "spec": spec,
        });
        let read = serde_json::from_value::<FlowerCluster>(object);
        assert!(read.is_ok(), "{spec}: {read:?}");
    }
}

/// The schemas of 32-bit integers that admit out-of-range values.
fn too_wide(schema: &Value) -> Vec<&Value> {
    let mut found: Vec<&Value> = match schema {
        Value::Object(map) => map.values().flat_map(too_wide).collect(),
        Value::Array(items) => items.iter().flat_map(too_wide).collect(),
        _ => Vec::new(),
    };
    let int32 = f64::from(i32::MIN)..=f64::from(i32::MAX);
    let bounded = |bound: &str| {
        schema[bound]
            .as_f64()
            .is_some_and(|one| int32.contains(&one))
    };
    if schema["format"] == "int32" && !(bounded("minimum") && bounded("maximum")) {
        found.push(schema);
    }
    found
}

#[test]
fn every_number_that_the_api_server_stores_fits_its_type() {
    let crd = generate::flower_clusters();
    assert!(crd.to_string().contains("int32"));
    assert_eq!(too_wide(&crd), Vec::<&Value>::new());
}

/// The object with the server's defaults applied, as validation rules see it.
fn defaulted(name: &str, spec: Value) -> FlowerCluster {
    let object = flower_cluster(name, spec);
    let value = serde_json::to_value(object).expect("JSON");
    serde_json::from_value(value).expect("the same")
}

/// One case from `tests/cel.yaml`, which also runs against a real API server.
#[derive(Debug, serde::Deserialize)]
struct Case {
    /// The description.
    case: String,
    #[serde(default = "orders")]
    name: String,
    /// The previous spec, for an update.
    old: Option<Value>,
    spec: Value,
    accepted: bool,
}

fn orders() -> String {
    "orders".to_owned()
}

#[test]
fn rules_accept_and_refuse() {
    let cases: Vec<Case> =
        serde_saphyr::from_str(include_str!("../cel.yaml")).expect("a list of cases");
    assert!(cases.len() > 20);
    // `validate_cel` would generate the schema and compile its rules again for each case.
    let schema = json!(FlowerCluster::crd().spec.versions[0].schema);
    let rules = compile_schema(&schema["openAPIV3Schema"]);
    let validator = Validator::new();
    for case in cases {
        let object = defaulted(&case.name, case.spec.clone());
        let old = case
            .old
            .clone()
            .map(|old| json!(defaulted(&case.name, old)));
        let by_rule = validator.validate_compiled(&rules, &json!(object), old.as_ref());
        let about = &case.case;
        assert_eq!(by_rule.is_ok(), case.accepted, "CEL, {about}: {by_rule:?}");
        if case.old.is_none() {
            // An object may predate a rule, so `validate` must agree with it.
            let by_code = flower_operator::controller::validate::validate(&object, IMAGE);
            assert_eq!(
                by_code.is_ok(),
                case.accepted,
                "validate: {case:?}: {by_code:?}"
            );
        }
    }
}

/// Invalid specs, each with the expected reason and a part of the message.
fn refused() -> Vec<(Value, &'static str, &'static str)> {
    vec![
        (
            json!({ "resources": { "limits": { "memory": "64Mi" } } }),
            "MemoryTooSmall",
            "resources.limits.memory",
        ),
        (
            json!({ "pod": { "env": [{ "name": "FLOWER_WORKERS", "value": "10" }] } }),
            "MemoryTooSmall",
            "JavaScript heaps 320",
        ),
        (
            json!({ "resources": { "limits": { "memory": "lots" } } }),
            "QuantityInvalid",
            "512Mi",
        ),
        (
            json!({ "resources": { "requests": { "memory": "2Gi" }, "limits": { "memory": "1Gi" } } }),
            "QuantityInvalid",
            "above its limit",
        ),
        (
            json!({ "storage": { "size": "1Mi" } }),
            "QuantityInvalid",
            "spec.storage.size",
        ),
        (
            json!({ "snapshot": { "afterLogBytes": "1Ki" } }),
            "QuantityInvalid",
            "afterLogBytes",
        ),
        (
            json!({ "snapshot": { "afterLogBytes": "2Ti" } }),
            "QuantityInvalid",
            "afterLogBytes",
        ),
        (
            json!({ "receipts": { "retention": "1d" } }),
            "RetentionInvalid",
            "24h",
        ),
        (
            json!({ "receipts": { "retention": "8761h" } }),
            "RetentionInvalid",
            "8760h",
        ),
        (
            json!({ "cache": { "headroomPercent": 4 } }),
            "CacheInvalid",
            "between 5 and 80",
        ),
        (
            json!({ "cache": { "mode": "Fixed", "pageCacheBytes": "64Mi", "valueCacheBytes": "1Ki" } }),
            "QuantityInvalid",
            "valueCacheBytes",
        ),
        (
            json!({ "cache": { "mode": "Fixed", "pageCacheBytes": "1Gi", "valueCacheBytes": "1Gi" } }),
            "MemoryTooSmall",
            "lower cache.pageCacheBytes",
        ),
        (
            json!({ "cache": { "mode": "Fixed", "pageCacheBytes": "1Ei", "valueCacheBytes": "64Mi" } }),
            "QuantityInvalid",
            "from 4Mi to 1024Gi",
        ),
    ]
}

#[test]
fn specs_that_cel_cannot_validate_are_refused_with_a_reason() {
    for (spec, reason, says) in refused() {
        let object = flower_cluster("orders", spec.clone());
        let refusal = flower_operator::controller::validate::validate(&object, IMAGE)
            .expect_err("it cannot be carried out");
        assert_eq!(refusal.reason.name(), reason, "{spec}");
        assert!(
            refusal.message.contains(says),
            "{spec}: {}",
            refusal.message
        );
    }
}
