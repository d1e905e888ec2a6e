# A production cluster with TLS for clients, a NetworkPolicy and backups.
# Before applying it, set your bucket and create the Secret shop-s3 as ../backup.md describes.
apiVersion: flowerdb.dev/v1alpha1
kind: FlowerCluster
metadata:
  name: shop
spec:
  replicas: 3
  resources:
    requests: {cpu: "2", memory: 2Gi}
    limits: {memory: 2Gi}
  storage:
    size: 50Gi
    autoGrow: {maxSize: 500Gi}
  tls: {}
  networkPolicy:
    clients:
      - podSelector:
          matchLabels: {app: storefront}
    admins:
      - namespaceSelector:
          matchLabels: {kubernetes.io/metadata.name: monitoring}
  backup:
    store:
      url: s3://example-backups/shop
      region: eu-west-1
      secretName: shop-s3
    retention: 336h
