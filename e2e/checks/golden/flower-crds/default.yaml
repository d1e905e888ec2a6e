---
# Source: flower-crds/templates/flowerclusters.yaml
# flowerclusters.yaml, document 1
---
# Source: flower-crds/templates/flowerclusters.yaml
# flowerclusters.yaml, document 2
---
# Source: flower-crds/templates/flowerclusters.yaml
# flowerclusters.yaml, document 3
---
# Source: flower-crds/templates/flowerclusters.yaml
# flowerclusters.yaml, document 4
---
# Source: flower-crds/templates/deletion-protection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: deletion-protection.flowerdb.dev
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [flowerdb.dev]
        apiVersions: ["*"]
        resources: [flowerclusters, flowerpartitions]
        operations: [DELETE, UPDATE]
  matchConditions:
    # The operator tests the policy with a dry run that adds this annotation. No other update is affected.
    - name: deletion-or-probe
      expression: >-
        request.operation == 'DELETE' ||
        (request.dryRun && has(object.metadata.annotations) &&
        'flowerdb.dev/deletion-probe' in object.metadata.annotations)
  validations:
    # In a terminating namespace, a refusal would save no volume and only leave the namespace stuck.
    - expression: >-
        !has(oldObject.spec) || !has(oldObject.spec.deletionProtection) || !oldObject.spec.deletionProtection ||
        has(namespaceObject.metadata.deletionTimestamp)
      reason: Forbidden
      # The operator looks for the words "has spec.deletionProtection".
      message: this object has spec.deletionProtection; set it to false before you delete the object
---
# Source: flower-crds/templates/deletion-protection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: namespace-deletion-protection.flowerdb.dev
spec:
  failurePolicy: Fail
  matchConstraints:
    objectSelector:
      matchLabels:
        flowerdb.dev/deletion-protection: "true"
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [namespaces]
        operations: [DELETE]
  validations:
    - expression: "false"
      reason: Forbidden
      message: this namespace has the label flowerdb.dev/deletion-protection; remove it before you delete the namespace
---
# Source: flower-crds/templates/deletion-protection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: "namespace-of-flowercluster.flowerdb.dev"
spec:
  # This policy sees every namespace, so a failure, such as a missing CRD, must not refuse.
  failurePolicy: Ignore
  paramKind:
    apiVersion: flowerdb.dev/v1alpha1
    kind: "FlowerCluster"
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [namespaces]
        operations: [DELETE]
  validations:
    # The namespace controller deletes a terminating namespace again when it has emptied it.
    - expression: >-
        has(oldObject.metadata.deletionTimestamp) ||
        !has(params.spec) || !has(params.spec.deletionProtection) || !params.spec.deletionProtection
      reason: Forbidden
      messageExpression: >-
        'FlowerCluster ' + params.metadata.name +
        ' has spec.deletionProtection; set it to false before you delete the namespace'
---
# Source: flower-crds/templates/deletion-protection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: "namespace-of-flowerpartition.flowerdb.dev"
spec:
  # This policy sees every namespace, so a failure, such as a missing CRD, must not refuse.
  failurePolicy: Ignore
  paramKind:
    apiVersion: flowerdb.dev/v1alpha1
    kind: "FlowerPartition"
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [namespaces]
        operations: [DELETE]
  validations:
    # The namespace controller deletes a terminating namespace again when it has emptied it.
    - expression: >-
        has(oldObject.metadata.deletionTimestamp) ||
        !has(params.spec) || !has(params.spec.deletionProtection) || !params.spec.deletionProtection
      reason: Forbidden
      messageExpression: >-
        'FlowerPartition ' + params.metadata.name +
        ' has spec.deletionProtection; set it to false before you delete the namespace'
---
# Source: flower-crds/templates/deletion-protection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: deletion-protection.flowerdb.dev
spec:
  policyName: deletion-protection.flowerdb.dev
  validationActions: [Deny]
---
# Source: flower-crds/templates/deletion-protection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: namespace-deletion-protection.flowerdb.dev
spec:
  policyName: namespace-deletion-protection.flowerdb.dev
  validationActions: [Deny]
---
# Source: flower-crds/templates/deletion-protection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: "namespace-of-flowercluster.flowerdb.dev"
spec:
  policyName: "namespace-of-flowercluster.flowerdb.dev"
  # Selects every object of the kind in the request's namespace, which for a Namespace is its own name.
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
---
# Source: flower-crds/templates/deletion-protection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: "namespace-of-flowerpartition.flowerdb.dev"
spec:
  policyName: "namespace-of-flowerpartition.flowerdb.dev"
  # Selects every object of the kind in the request's namespace, which for a Namespace is its own name.
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
