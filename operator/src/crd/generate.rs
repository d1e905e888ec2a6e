//! Generates the CRD YAML in `crds/` and the chart. Pure.
//!
//! It removes unsigned integer formats, which Kubernetes does not know, and the long descriptions
//! of embedded API types, which `kubectl explain pod.spec` already shows.

use kube::CustomResourceExt;
use serde_json::{Value, json};

use super::{
    FlowerCluster, backup::FlowerBackup, partition::FlowerPartition, restore::FlowerRestore,
};

/// The post-processed FlowerCluster CRD.
pub fn flower_clusters() -> Value {
    let mut crd = serde_json::to_value(FlowerCluster::crd()).expect("a CRD is JSON");
    let pod = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/pod/properties";
    for path in embedded_types() {
        if let Some(schema) = crd.pointer_mut(&format!("{pod}/{path}")) {
            blank_below(schema, true);
        }
    }
    let spec = &mut crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
    for peers in ["clients", "admins"] {
        blank_below(
            &mut spec["properties"]["networkPolicy"]["properties"][peers],
            true,
        );
    }
    clean(crd)
}

/// The schemas below `spec.pod` that come from the Kubernetes API.
fn embedded_types() -> Vec<String> {
    const VALUE_FROM: &str = "env/items/properties/valueFrom";
    let own = [
        "affinity",
        "tolerations",
        "topologySpreadConstraints",
        VALUE_FROM,
    ];
    let mut all = own.map(str::to_owned).to_vec();
    for list in ["initContainers", "sidecars"] {
        let fields = [VALUE_FROM, "envFrom", "startupProbe", "livenessProbe"];
        all.extend(fields.map(|field| format!("{list}/items/properties/{field}")));
    }
    let sources = [
        "configMap",
        "csi",
        "downwardAPI",
        "emptyDir",
        "persistentVolumeClaim",
        "projected",
        "secret",
    ];
    all.extend(sources.map(|source| format!("volumes/items/properties/{source}")));
    all
}

/// All CRDs as YAML documents, each changed by `edit`.
fn documents(edit: impl Fn(&mut Value)) -> Result<String, serde_saphyr::SerializeError> {
    let backups = serde_json::to_value(FlowerBackup::crd()).expect("a CRD is JSON");
    let partitions = serde_json::to_value(FlowerPartition::crd()).expect("a CRD is JSON");
    let restores = serde_json::to_value(FlowerRestore::crd()).expect("a CRD is JSON");
    let mut texts = Vec::new();
    for mut crd in [
        flower_clusters(),
        clean(backups),
        clean(partitions),
        clean(restores),
    ] {
        edit(&mut crd);
        texts.push(to_yaml(&crd)?);
    }
    Ok(texts.join("---\n"))
}

/// An object as YAML, with each line of a text unfolded.
///
/// # Errors
/// None in practice: JSON values always serialize.
pub fn to_yaml(object: &Value) -> Result<String, serde_saphyr::SerializeError> {
    let options =
        serde_saphyr::ser_options! { compact_list_indent: true, folded_wrap_chars: usize::MAX };
    serde_saphyr::to_string_with_options(object, options)
}

fn clean(mut crd: Value) -> Value {
    strip_formats(&mut crd);
    bound_numbers(&mut crd);
    default_status(&mut crd);
    default_nulls(&mut crd);
    crd
}

/// Gives a new object a status that matches no generation. kstatus takes one without a status for
/// finished.
fn default_status(crd: &mut Value) {
    let schema = &mut crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    schema["properties"]["status"]["default"] = json!({ "observedGeneration": -1 });
}

/// The YAML of all CRDs.
///
/// # Errors
/// None in practice: the CRDs always serialize.
pub fn yaml() -> Result<String, serde_saphyr::SerializeError> {
    let body = documents(|_| {})?;
    Ok(format!(
        "# Written by `flower-operator crds`; a test compares the two. Do not edit.\n{body}"
    ))
}

fn blank_below(schema: &mut Value, top: bool) {
    match schema {
        Value::Object(map) => {
            if !top && map.get("description").is_some_and(Value::is_string) {
                map.remove("description");
            }
            for (key, child) in map.iter_mut() {
                // A property may itself be called "description".
                if key == "properties" {
                    if let Value::Object(fields) = child {
                        fields
                            .values_mut()
                            .for_each(|field| blank_below(field, false));
                    }
                } else {
                    blank_below(child, false);
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| blank_below(item, false)),
        _ => {}
    }
}

fn strip_formats(value: &mut Value) {
    match value {
        Value::Object(map) => {
            if map
                .get("format")
                .and_then(Value::as_str)
                .is_some_and(|format| format.starts_with("uint"))
            {
                map.remove("format");
            }
            map.values_mut().for_each(strip_formats);
        }
        Value::Array(items) => items.iter_mut().for_each(strip_formats),
        _ => {}
    }
}

/// Adds explicit bounds to `int32` fields. The API server ignores the format and would store a
/// larger number, which the operator could not deserialize.
fn bound_numbers(value: &mut Value) {
    match value {
        Value::Object(map) => {
            if map.get("format").and_then(Value::as_str) == Some("int32") {
                map.entry("minimum").or_insert(Value::from(i32::MIN));
                map.entry("maximum").or_insert(Value::from(i32::MAX));
            }
            map.values_mut().for_each(bound_numbers);
        }
        Value::Array(items) => items.iter_mut().for_each(bound_numbers),
        _ => {}
    }
}

/// Makes fields with a default non-nullable, so that the API server replaces a null with the
/// default. A stored null would fail to deserialize, and with it every list that contains the
/// object.
fn default_nulls(value: &mut Value) {
    match value {
        Value::Object(map) => {
            if map.contains_key("default") {
                map.shift_remove("nullable");
            }
            map.values_mut().for_each(default_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(default_nulls),
        _ => {}
    }
}

/// The CRDs as a chart template. Helm keeps them on uninstall, because deleting them would delete
/// every FlowerCluster.
///
/// # Errors
/// None in practice: the CRDs always serialize.
pub fn chart() -> Result<String, serde_saphyr::SerializeError> {
    let body =
        documents(|crd| crd["metadata"]["annotations"]["helm.sh/resource-policy"] = "keep".into())?;
    Ok(format!(
        "# Written by a test from the same source as crds/. Do not edit.\n{body}"
    ))
}
