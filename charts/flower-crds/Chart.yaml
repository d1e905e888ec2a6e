apiVersion: v2
name: flower-crds
description: Custom resource definitions of Flower. Kept when the release is uninstalled.
type: application
version: 0.7.0
appVersion: 0.7.0
kubeVersion: ">=1.33.0-0"
annotations:
  artifacthub.io/license: Apache-2.0
