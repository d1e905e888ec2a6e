# The cluster that `check` resizes. Its application comes with `up`.
apiVersion: flowerdb.dev/v1alpha1
kind: FlowerCluster
metadata:
  name: resized
spec:
  replicas: 1
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 256Mi}
  storage:
    size: 400Mi
  app:
    bundle:
      configMapKeyRef: {name: orders-app, key: app.js}
  pod:
    env:
      # Emulation is too slow for the default.
      - {name: FLOWER_LIMIT_WALL_MS, value: "30000"}
