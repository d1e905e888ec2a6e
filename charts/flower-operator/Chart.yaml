apiVersion: v2
name: flower-operator
description: Runs replicated Flower databases on Kubernetes.
type: application
version: 0.7.0
appVersion: 0.7.0
# Bound by the API that the operator is built against, and by pod security fields it sets.
kubeVersion: ">=1.33.0-0"
keywords: [database, raft, operator]
annotations:
  artifacthub.io/license: Apache-2.0
  artifacthub.io/operator: "true"
  artifacthub.io/crds: |
    - kind: FlowerCluster
      version: v1alpha1
      name: flowerclusters.flowerdb.dev
      displayName: Flower cluster
      description: A replicated Flower database
    - kind: FlowerBackup
      version: v1alpha1
      name: flowerbackups.flowerdb.dev
      displayName: Flower backup
      description: An on-demand backup of a Flower cluster
