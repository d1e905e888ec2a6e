# Specs that the rules of the CRD accept and refuse. `name` is the object's name ("orders" when
# absent); with `old`, the case is an update from that spec. Tried in process and against a
# real API server.
- { case: defaults, spec: {}, accepted: true }
- { case: one replica, spec: { replicas: 1 }, accepted: true }
- { case: seven replicas, spec: { replicas: 7 }, accepted: true }
- { case: two replicas, spec: { replicas: 2 }, accepted: false }
- { case: four replicas, spec: { replicas: 4 }, accepted: false }
- { case: the longest name, name: aaaaaaaaaabbbbbbbbbbccccccccccdddddddddd, spec: {}, accepted: true }
- { case: a name too long, name: aaaaaaaaaabbbbbbbbbbccccccccccdddddddddde, spec: {}, accepted: false }
- { case: a name that begins with a digit, name: 1orders, spec: {}, accepted: false }
- { case: a name with a dot, name: or.ders, spec: {}, accepted: false }
- case: fixed caches
  spec: { cache: { mode: Fixed, pageCacheBytes: 64Mi, valueCacheBytes: 32Mi } }
  accepted: true
- { case: fixed caches with one size, spec: { cache: { mode: Fixed, pageCacheBytes: 64Mi } }, accepted: false }
- { case: sizes with automatic caches, spec: { cache: { pageCacheBytes: 64Mi } }, accepted: false }
- { case: an own label, spec: { pod: { labels: { team: shop } } }, accepted: true }
- { case: a label of ours, spec: { pod: { labels: { flowerdb.dev/role: leader } } }, accepted: false }
- { case: a recommended label, spec: { pod: { labels: { app.kubernetes.io/name: x } } }, accepted: false }
- { case: an annotation of ours, spec: { pod: { annotations: { flowerdb.dev/x: "1" } } }, accepted: false }
- { case: an own variable, spec: { pod: { env: [{ name: FLOWER_LOG, value: debug }] } }, accepted: true }
- { case: a variable of ours, spec: { pod: { env: [{ name: FLOWER_DATA, value: /x }] } }, accepted: false }
- { case: a port of ours, spec: { pod: { env: [{ name: FLOWER_CLIENT_PORT, value: "80" }] } }, accepted: false }
- { case: an own Secret, spec: { auth: { secretName: orders.tokens-1 } }, accepted: true }
- { case: a Secret elsewhere, spec: { auth: { secretName: ../../other/secrets/tokens } }, accepted: false }
- { case: a pull Secret that is no name, spec: { imagePullSecrets: [{ name: Registry }] }, accepted: false }
- case: a ConfigMap that is no name
  spec: { app: { bundle: { configMapKeyRef: { name: "app/js", key: app.js } } } }
  accepted: false
- { case: another size, old: {}, spec: { replicas: 5 }, accepted: true }
- { case: a pause and an image, old: {}, spec: { paused: true, image: "x:1" }, accepted: true }
- { case: the same volumes, old: { storage: { size: 1Gi } }, spec: { storage: { size: 1Gi } }, accepted: true }
- { case: larger volumes, old: {}, spec: { storage: { size: 20Gi } }, accepted: true }
- { case: a class given later, old: {}, spec: { storage: { storageClassName: fast } }, accepted: true }
- { case: a class taken away, old: { storage: { storageClassName: fast } }, spec: {}, accepted: true }
- case: another class
  old: { storage: { storageClassName: fast } }
  spec: { storage: { storageClassName: slow } }
  accepted: true
- { case: automatic growth, spec: { storage: { autoGrow: { maxSize: 1Ti } } }, accepted: true }
- { case: a fractional ratio, spec: { storage: { compaction: { ratio: 2.5 } } }, accepted: true }
- { case: catch-up settings, spec: { snapshot: { bandwidth: 8Mi, catchUp: { lagBytes: 1Mi } } }, accepted: true }
- { case: a size in another unit, old: { storage: { size: 1Gi } }, spec: { storage: { size: 1024Mi } }, accepted: true }
- { case: a size as an integer, old: { storage: { size: 1Gi } }, spec: { storage: { size: 1073741824 } }, accepted: true }
- { case: half a byte, spec: { storage: { size: 500m } }, accepted: false }
- { case: a size without a unit, spec: { storage: { size: 10 } }, accepted: false }
- { case: an absurd size, spec: { storage: { size: 1Ei } }, accepted: false }
- { case: a fractional CPU, spec: { resources: { requests: { cpu: 0.5 } } }, accepted: true }
- { case: an exponent, spec: { resources: { limits: { memory: "1e9" } } }, accepted: true }
- { case: omitted IDs, spec: { pod: { securityContext: {} } }, accepted: true }
- { case: a common label, spec: { commonLabels: { app.kubernetes.io/part-of: shop } }, accepted: true }
- { case: a reserved common label, spec: { commonLabels: { app.kubernetes.io/name: x } }, accepted: false }
- { case: a reserved common annotation, spec: { commonAnnotations: { flowerdb.dev/x: "1" } }, accepted: false }
- { case: more groups, old: {}, spec: { groups: 8 }, accepted: true }
- { case: fewer groups, old: { groups: 3 }, spec: { groups: 2 }, accepted: true }
- { case: groups removed from the spec, old: { groups: 2 }, spec: {}, accepted: true }
- { case: group bounds in order, spec: { rebalancing: {}, autoscaling: { groups: { min: 2, max: 2 } } }, accepted: true }
- { case: group bounds out of order, spec: { rebalancing: {}, autoscaling: { groups: { min: 3, max: 2 } } }, accepted: false }
- { case: generated TLS, spec: { tls: {} }, accepted: true }
- { case: a TLS Secret with a slash, spec: { tls: { secretName: a/b } }, accepted: false }
- case: a restore to a time and a revision
  spec: { restore: { store: { url: "s3://b", secretName: s }, time: "2026-03-01T12:00:00Z", revision: 5 } }
  accepted: false
- { case: a restore added later, old: {}, spec: { restore: { store: { url: "s3://b", secretName: s } } }, accepted: false }
- { case: a restore removed, old: { restore: { store: { url: "s3://b", secretName: s } } }, spec: {}, accepted: true }
- case: an identity provider
  spec: { endUsers: { origins: ["https://a.example"], jwt: { issuer: i, audience: a, keysSecretName: k } } }
  accepted: true
- case: a mobile app with its own audience
  spec:
    endUsers:
      origins: ["capacitor://localhost"]
      jwt: { issuer: i, audience: a, extraAudiences: [my-app.ios], audienceClaim: azp, keysSecretName: k }
  accepted: true
- case: the issuer as the audience claim
  spec: { endUsers: { jwt: { issuer: i, audience: i, audienceClaim: iss, keysSecretName: k } } }
  accepted: false
- { case: an identity provider without keys, spec: { endUsers: { jwt: { issuer: i, audience: a } } }, accepted: false }
- case: automatic restores
  spec: { backup: { store: { url: "s3://b/p", secretName: s3 }, autoRestore: true } }
  accepted: true
- case: a restore beside automatic restores
  spec:
    backup: { store: { url: "s3://b/p", secretName: s3 }, autoRestore: true }
    restore: { store: { url: "s3://b/p", secretName: s3 } }
  accepted: false
- { case: no TLS, spec: { disableTls: true }, accepted: true }
- { case: TLS both on and off, spec: { disableTls: true, tls: {} }, accepted: false }
- case: a sidecar with a port and the data volume
  spec:
    pod:
      sidecars:
        - name: agent
          image: agent:1
          ports: [{ name: metrics, containerPort: 9100 }]
          volumeMounts: [{ name: data, mountPath: /data, readOnly: true }, { name: own, mountPath: /own }]
      volumes: [{ name: own, emptyDir: { sizeLimit: 1Gi } }]
  accepted: true
- { case: a container name of ours, spec: { pod: { initContainers: [{ name: flower, image: a }] } }, accepted: false }
- case: a sidecar on a port of ours
  spec: { pod: { sidecars: [{ name: agent, image: a, ports: [{ containerPort: 7701 }] }] } }
  accepted: false
- case: a sidecar with a port name of ours
  spec: { pod: { sidecars: [{ name: agent, image: a, ports: [{ name: admin, containerPort: 9100 }] }] } }
  accepted: false
- case: a sidecar that writes to the data volume
  spec: { pod: { sidecars: [{ name: agent, image: a, volumeMounts: [{ name: data, mountPath: /data }] }] } }
  accepted: false
- { case: a volume name of ours, spec: { pod: { volumes: [{ name: app-env, emptyDir: {} }] } }, accepted: false }
- { case: a volume without a source, spec: { pod: { volumes: [{ name: own }] } }, accepted: false }
