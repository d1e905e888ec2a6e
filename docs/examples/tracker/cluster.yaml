# The tracker on two groups of three replicas. README.md creates the Secret and the bundle's ConfigMap.
apiVersion: v1
kind: ConfigMap
metadata:
  name: tracker-settings
data:
  OIDC_ISSUER: https://login.example.com
  OIDC_CLIENT_ID: tracker
  NOTIFY_URL: http://chat.tools.svc.cluster.local/messages
---
apiVersion: flowerdb.dev/v1alpha1
kind: FlowerCluster
metadata:
  name: tracker
spec:
  groups: 2
  replicas: 3
  storage:
    size: 1Gi
  app:
    bundle:
      configMapKeyRef: { name: tracker-app, key: app.js }
    envFrom:
      - secretRef: { name: tracker-secrets }
      - configMapRef: { name: tracker-settings }
    egress:
      allow: [chat.tools.svc.cluster.local]
  endUsers:
    jwt:
      issuer: https://login.example.com
      audience: tracker
      jwksUrl: https://login.example.com/.well-known/jwks.json
    # Behind an ingress. Without it, all requests to endpoints share one rate limit.
    clientAddressHeader: X-Forwarded-For
