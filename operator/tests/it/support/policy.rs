//! Evaluates the chart's admission policy for `spec.deletionProtection`.

use kube::core::cel::{AdmissionRequest, VapEvaluator, VapExpression};
use serde_json::{Value, json};

const TEMPLATE: &str =
    include_str!("../../../../charts/flower-crds/templates/deletion-protection.yaml");

/// A request to change or delete an object.
pub struct Change<'a> {
    pub old: &'a Value,
    /// Null for a deletion.
    pub new: Value,
    pub dry_run: bool,
    pub namespace_terminating: bool,
}

impl Change<'_> {
    /// The policy's message, if it refuses the request.
    pub fn denial(&self) -> Option<String> {
        let lines = TEMPLATE.lines().filter(|line| !line.starts_with("{{"));
        let yaml = lines.collect::<Vec<_>>().join("\n");
        let policy = serde_saphyr::from_multiple::<Value>(&yaml)
            .expect("YAML")
            .remove(0);
        let validation = &policy["spec"]["validations"][0];
        (self.holds(&policy["spec"]["matchConditions"][0]) && !self.holds(validation))
            .then(|| validation["message"].as_str().expect("text").to_owned())
    }

    /// Panics if the expression fails, which would refuse the request for the wrong reason.
    fn holds(&self, rule: &Value) -> bool {
        let mut namespace = json!({ "metadata": { "name": "shop" } });
        if self.namespace_terminating {
            namespace["metadata"]["deletionTimestamp"] = json!("2026-01-03T00:00:00Z");
        }
        let operation = if self.new.is_null() {
            "DELETE"
        } else {
            "UPDATE"
        };
        let evaluator = VapEvaluator::builder()
            .object(self.new.clone())
            .old_object(self.old.clone())
            .namespace_object(namespace)
            .request(AdmissionRequest {
                operation: operation.to_owned(),
                dry_run: self.dry_run,
                ..AdmissionRequest::default()
            })
            .build();
        let expression = rule["expression"].as_str().expect("an expression");
        // This evaluator escapes the keys of maps, which the API server does not.
        let expression = expression.replace(
            "flowerdb.dev/deletion-probe",
            "flowerdb__dot__dev__slash__deletion__dash__probe",
        );
        let results = evaluator.evaluate(&[expression.clone(), format!("!({expression})")].map(
            |expression| VapExpression {
                expression,
                message: None,
                message_expression: None,
            },
        ));
        assert_ne!(results[0].passed, results[1].passed, "{results:?}");
        results[0].passed
    }
}
