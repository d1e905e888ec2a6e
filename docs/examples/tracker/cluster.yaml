# The tracker on two groups of three replicas. README.md creates the Secrets and the bundle's ConfigMap.
apiVersion: v1
kind: ConfigMap
metadata:
  name: tracker-settings
data:
  OIDC_ISSUER: https://login.example.com
  OIDC_CLIENT_ID: tracker
  MAIL_URL: https://mail.example.com/send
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
      - secretRef: { name: tracker-logins }
      - configMapRef: { name: tracker-settings }
    egress:
      allow: [chat.tools.svc.cluster.local]
  files:
    store: { url: "s3://tracker-files", region: eu-west-1, secretName: tracker-files }
  endUsers:
    publicUrl: https://tracker.example.com
    jwt: { issuer: flower-auth, audience: flower-auth, keysSecretName: tracker-logins }
    # Behind an ingress. Without it, all logins and other requests to endpoints share one rate limit.
    clientAddressHeader: X-Forwarded-For
