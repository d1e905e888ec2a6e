{{- if (.Values.deletionProtection).enabled }}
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
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: deletion-protection.flowerdb.dev
spec:
  policyName: deletion-protection.flowerdb.dev
  validationActions: [Deny]
---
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
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: namespace-deletion-protection.flowerdb.dev
spec:
  policyName: namespace-deletion-protection.flowerdb.dev
  validationActions: [Deny]
{{- range $kind := list "FlowerCluster" "FlowerPartition" }}
{{- $name := printf "namespace-of-%s.flowerdb.dev" (lower $kind) }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: "{{ $name }}"
spec:
  # This policy sees every namespace, so a failure, such as a missing CRD, must not refuse.
  failurePolicy: Ignore
  paramKind:
    apiVersion: flowerdb.dev/v1alpha1
    kind: "{{ $kind }}"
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
        '{{ $kind }} ' + params.metadata.name +
        ' has spec.deletionProtection; set it to false before you delete the namespace'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: "{{ $name }}"
spec:
  policyName: "{{ $name }}"
  # Selects every object of the kind in the request's namespace, which for a Namespace is its own name.
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
{{- end }}
{{- end }}
