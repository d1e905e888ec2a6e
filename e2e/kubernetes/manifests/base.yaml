# What every cluster has before anything is installed.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: flower-local
  annotations:
    storageclass.kubernetes.io/is-default-class: "true"
provisioner: flowerdb.dev/e2e-local
reclaimPolicy: Delete
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: false
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: flower-expandable
provisioner: flowerdb.dev/e2e-local
reclaimPolicy: Delete
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true
