# Written by a test from the same source as crds/. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: flowerclusters.flowerdb.dev
  annotations:
    helm.sh/resource-policy: keep
spec:
  group: flowerdb.dev
  names:
    categories:
    - all
    kind: FlowerCluster
    plural: flowerclusters
    shortNames:
    - flower
    singular: flowercluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.readyReplicas
      name: Replicas
      type: integer
    - jsonPath: .status.groupCount
      name: Groups
      type: integer
    - jsonPath: .status.leaders
      name: Leader
      type: string
    - jsonPath: .status.conditions[?(@.type=="AppDeployed")].reason
      name: App
      type: string
    - jsonPath: .status.footprint.summary
      name: Footprint
      type: string
    - jsonPath: .status.storage
      name: Storage
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.plan.hold
      name: Waits
      type: string
    - jsonPath: .status.conditions[?(@.type=="Archiving")].reason
      name: Backup
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "A replicated Flower database: its size, its resources and the application that it runs."
        properties:
          spec:
            description: A replicated Flower database.
            properties:
              app:
                description: The application to deploy. If absent, deploy with `flower deploy`.
                nullable: true
                properties:
                  acceptExpiry:
                    description: |-
                      Deploys a bundle whose `expires` deletes existing rows at once. By default, such a bundle is
                      rejected. Remove it again afterwards.
                    type: boolean
                  acceptUnmigrated:
                    description: |-
                      Deploys a bundle that stops an unfinished migration, or adds one that would skip rows. By
                      default, such a bundle is rejected. Remove it again afterwards.
                    type: boolean
                  allowPartial:
                    description: |-
                      Deploys a bundle although the rows of some partitions do not fit it. Those partitions keep
                      their previous version. By default, such a bundle is rejected before any partition switches.
                    type: boolean
                  bundle:
                    description: |-
                      Source of the bundle. Every change is deployed, and `flower deploy` is rejected while this
                      is set.
                    properties:
                      configMapKeyRef:
                        description: A key of a ConfigMap in the same namespace.
                        properties:
                          key:
                            description: Key of the text under the ConfigMap's `data`, or of a gzip file under its `binaryData`.
                            maxLength: 253
                            minLength: 1
                            type: string
                          name:
                            description: Name of the ConfigMap.
                            maxLength: 253
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: "must be a valid object name: lowercase letters, digits, '-' and '.'"
                              rule: self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                        required:
                        - key
                        - name
                        type: object
                    required:
                    - configMapKeyRef
                    type: object
                  egress:
                    description: The destinations that actions may fetch.
                    nullable: true
                    properties:
                      allow:
                        description: |-
                          Private, loopback and link-local destinations: addresses, networks such as `10.0.0.0/8`,
                          host names, and patterns such as `*.mail.svc.cluster.local`.
                        items:
                          maxLength: 255
                          minLength: 1
                          type: string
                        maxItems: 64
                        type: array
                      caBundle:
                        description: CAs that `fetch` trusts in addition to the public ones.
                        nullable: true
                        properties:
                          configMapName:
                            description: A ConfigMap in the same namespace. A change to its contents needs no restart.
                            maxLength: 253
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: "must be a valid object name: lowercase letters, digits, '-' and '.'"
                              rule: self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                          key:
                            default: ca.crt
                            description: The key that holds the certificates.
                            maxLength: 253
                            minLength: 1
                            pattern: ^[-._a-zA-Z0-9]+$
                            type: string
                        required:
                        - configMapName
                        type: object
                      deny:
                        description: Destinations that are refused even if they are public or allowed, in the same format.
                        items:
                          maxLength: 255
                          minLength: 1
                          type: string
                        maxItems: 64
                        type: array
                    type: object
                  envFrom:
                    description: |-
                      Secrets and ConfigMaps whose keys supply the application's `secret()` and `variable()`
                      declarations. A change to their contents needs no restart; a change to this list does.
                    items:
                      description: A Secret or a ConfigMap in the same namespace.
                      properties:
                        configMapRef:
                          description: A ConfigMap.
                          nullable: true
                          properties:
                            name:
                              description: Its name.
                              maxLength: 253
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: "must be a valid object name: lowercase letters, digits, '-' and '.'"
                                rule: self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                          required:
                          - name
                          type: object
                        secretRef:
                          description: A Secret.
                          nullable: true
                          properties:
                            name:
                              description: Its name.
                              maxLength: 253
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: "must be a valid object name: lowercase letters, digits, '-' and '.'"
                                rule: self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                          required:
                          - name
                          type: object
                      type: object
                      x-kubernetes-validations:
                      - message: set either secretRef or configMapRef
                        rule: has(self.secretRef) != has(self.configMapRef)
                    maxItems: 16
                    type: array
                  ignoreDiskSpace:
                    description: |-
                      Deploys a bundle at once, whatever its indexes and derived values are predicted to take. By
                      default, a bundle waits for volumes that are growing, and one that clearly cannot fit is held.
                    type: boolean
                required:
                - bundle
                type: object
              auth:
                default: {}
                description: Client, admin and peer tokens.
                properties:
                  secretName:
                    description: |-
                      A Secret in the same namespace with the keys `client`, `admin` and `peer`, each with one
                      token per line. If absent, `NAME-auth` is generated.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: "must be a valid object name: lowercase letters, digits, '-' and '.'"
                      rule: self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                type: object
              autoscaling:
                description: Adapts the number of groups and the memory limit to the load. Disabled when absent.
                nullable: true
                properties:
                  groups:
                    description: Adds and removes groups, starting from `spec.groups`. Requires `spec.rebalancing`.
                    nullable: true
                    properties:
                      max:
                        description: Most groups.
                        format: int32
                        maximum: 64.0
                        minimum: 1.0
                        type: integer
                      min:
                        default: 1
                        description: Fewest groups.
                        format: int32
                        maximum: 64.0
                        minimum: 1.0
                        type: integer
                      scaleDownSeconds:
                        default: 86400
                        description: How long one group fewer must have sufficed before a group is removed.
                        format: int32
                        maximum: 2592000.0
                        minimum: 60.0
                        type: integer
                      scaleUpSeconds:
                        default: 600
                        description: How long a target must be exceeded before a group is added.
                        format: int32
                        maximum: 86400.0
                        minimum: 60.0
                        type: integer
                      targetCpuPercent:
                        default: 100
                        description: CPU time of the application that the average group should stay below, in percent of a core.
                        format: int32
                        maximum: 25600.0
                        minimum: 1.0
                        type: integer
                      targetVolumePercent:
                        default: 35
                        description: Stored bytes that the average group should stay below, in percent of its volume.
                        format: int32
                        maximum: 50.0
                        minimum: 1.0
                        type: integer
                    required:
                    - max
                    type: object
                    x-kubernetes-validations:
                    - message: min must not exceed max
                      rule: self.min <= self.max
                  memory:
                    description: Applies the memory recommendation, starting from `spec.resources`.
                    nullable: true
                    properties:
                      cooldownSeconds:
                        default: 3600
                        description: Pause after a change of the limit.
                        format: int32
                        maximum: 2592000.0
                        minimum: 60.0
                        type: integer
                      max:
                        description: Highest limit.
                        maxLength: 32
                        pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([numkMGTPE]|[KMGTPE]i|[eE][-+]?[0-9]+)?$
                        x-kubernetes-int-or-string: true
                      min:
                        description: Lowest limit.
                        maxLength: 32
                        pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([numkMGTPE]|[KMGTPE]i|[eE][-+]?[0-9]+)?$
                        x-kubernetes-int-or-string: true
                    required:
                    - max
                    - min
                    type: object
                type: object
              backup:
                description: |-
                  Scheduled snapshots and continuous log archiving. Changing the store, the retention or the
                  interval restarts the pods.
                nullable: true
                properties:
                  archiveInterval:
                    default: 2s
                    description: Time between log uploads, from 1s to 1m.
                    maxLength: 16
                    pattern: ^([0-9]+[hms])+$
                    type: string
                  autoRestore:
                    description: |-
                      A new cluster restores the archive at `store` that a cluster of its namespace and name has
                      written. With this, it also takes one of another name. It has no effect on a cluster with
                      data, and changing it restarts no pod.
                    type: boolean
                  copy:
                    description: A second store that receives a copy of the archive. Flower never deletes there.
                    nullable: true
                    properties:
                      store:
                        description: Where the copy is written. Its credentials need no permission to delete.
                        properties:
                          claimName:
                            description: For a `file://` URL, a claim that all pods can mount.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: "must be a valid object name: lowercase letters, digits, '-' and '.'"
                              rule: self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                          endpoint:
                            description: |-
                              URL that replaces the provider's public endpoint. For S3, a host that starts with
                              `{bucket}.` selects virtual-hosted addressing.
                            maxLength: 1024
                            nullable: true
                            type: string
                          region:
                            description: S3 region; us-east-1 when absent.
                            maxLength: 64
                            nullable: true
                            type: string
                          secretName:
                            description: A Secret with the credentials for the store.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: "must be a valid object name: lowercase letters, digits, '-' and '.'"
                              rule: self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                          url:
                            description: |-
                              `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX`, or `file:///PATH`
                              within `claimName`.
                            maxLength: 1024
                            minLength: 1
                            type: string
                          workloadIdentity:
                            default: false
                            description: Allows credentials from the pod's environment and the cloud's metadata service.
                            type: boolean
                        required:
                        - url
                        type: object
                    required:
                    - store
                    type: object
                  drillSchedule:
                    description: |-
                      Cron schedule of restore drills, in UTC; weekly when absent. The first follows the first
                      snapshot. Changing it restarts no pod.
                    maxLength: 128
                    nullable: true
                    type: string
                  encryption:
                    description: Encrypts snapshots and the log. To turn it off again, also change the store's URL.
                    nullable: true
                    properties:
                      secretName:
                        description: |-
                          A Secret whose entry `keys` has one 256-bit key per line, in base64 or hex. The first key
                          encrypts, and all decrypt. The operator never creates or changes it, so keep a copy elsewhere.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: "must be a valid object name: lowercase letters, digits, '-' and '.'"
                          rule: self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                    required:
                    - secretName
                    type: object
                  keep:
                    description: Daily, monthly and yearly snapshots that outlast `retention`.
                    nullable: true
                    properties:
                      daily:
                        default: 0
                        description: The number of days.
                        format: int32
                        maximum: 1000.0
                        minimum: 0.0
                        type: integer
                      monthly:
                        default: 0
                        description: The number of months whose first snapshot is kept.
                        format: int32
                        maximum: 1200.0
                        minimum: 0.0
                        type: integer
                      yearly:
                        default: 0
                        description: The number of years whose first snapshot is kept.
                        format: int32
                        maximum: 100.0
                        minimum: 0.0
                        type: integer
                    type: object
                  previousStores:
                    description: Up to 4 stores that FlowerRestores also read, for times before `store` was used.
                    items:
                      description: A store with earlier backups of the cluster, or of one that it was restored from.
                      properties:
                        encryption:
                          description: Their keys, if those are not in the Secret of `spec.backup.encryption`.
                          nullable: true
                          properties:
                            secretName:
                              description: |-
                                A Secret whose entry `keys` has one 256-bit key per line, in base64 or hex. The first key
                                encrypts, and all decrypt. The operator never creates or changes it, so keep a copy elsewhere.
                              maxLength: 253
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: "must be a valid object name: lowercase letters, digits, '-' and '.'"
                                rule: self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                          required:
                          - secretName
                          type: object
                        store:
                          description: Where they are. It is only read.
                          properties:
                            claimName:
                              description: For a `file://` URL, a claim that all pods can mount.
                              maxLength: 253
                              minLength: 1
                              nullable: true
                              type: string
                              x-kubernetes-validations:
                              - message: "must be a valid object name: lowercase letters, digits, '-' and '.'"
                                rule: self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                            endpoint:
                              description: |-
                                URL that replaces the provider's public endpoint. For S3, a host that starts with
                                `{bucket}.` selects virtual-hosted addressing.
                              maxLength: 1024
                              nullable: true
                              type: string
                            region:
                              description: S3 region; us-east-1 when absent.
                              maxLength: 64
                              nullable: true
                              type: string
                            secretName:
                              description: A Secret with the credentials for the store.
                              maxLength: 253
                              minLength: 1
                              nullable: true
                              type: string
                              x-kubernetes-validations:
                              - message: "must be a valid object name: lowercase letters, digits, '-' and '.'"
                                rule: self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                            url:
                              description: |-
                                `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX`, or `file:///PATH`
                                within `claimName`.
                              maxLength: 1024
                              minLength: 1
                              type: string
                            workloadIdentity:
                              default: false
                              description: Allows credentials from the pod's environment and the cloud's metadata service.
                              type: boolean
                          required:
                          - url
                          type: object
                      required:
                      - store
                      type: object
                    maxItems: 4
                    type: array
                  retention:
                    default: 168h
                    description: How far back a restore can go, from 1m to 87600h.
                    maxLength: 16
                    pattern: ^([0-9]+[hms])+$
                    type: string
                  schedule:
                    default: 0 2 * * *
                    description: Cron schedule of snapshots, in UTC. Changing it restarts no pod.
                    maxLength: 128
                    type: string
                  store:
                    description: Where backups are written. Several clusters may share a location.
                    properties:
                      claimName:
                        description: For a `file://` URL, a claim that all pods can mount.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: "must be a valid object name: lowercase letters, digits, '-' and '.'"
                          rule: self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                      endpoint:
                        description: |-
                          URL that replaces the provider's public endpoint. For S3, a host that starts with
                          `{bucket}.` selects virtual-hosted addressing.
                        maxLength: 1024
                        nullable: true
                        type: string
                      region:
                        description: S3 region; us-east-1 when absent.
                        maxLength: 64
                        nullable: true
                        type: string
                      secretName:
                        description: A Secret with the credentials for the store.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: "must be a valid object name: lowercase letters, digits, '-' and '.'"
                          rule: self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                      url:
                        description: |-
                          `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX`, or `file:///PATH`
                          within `claimName`.
                        maxLength: 1024
                        minLength: 1
                        type: string
                      workloadIdentity:
                        default: false
                        description: Allows credentials from the pod's environment and the cloud's metadata service.
                        type: boolean
                    required:
                    - url
                    type: object
                  suspend:
                    description: |-
                      Skips scheduled snapshots and drills, while the log is still archived. Changing it restarts
                      no pod.
                    type: boolean
                required:
                - store
                type: object
              cache:
                default:
                  mode: Auto
                  headroomPercent: 20
                description: Cache sizing.
                properties:
                  headroomPercent:
                    default: 20
                    description: Percentage of the memory limit reserved for the kernel's file cache and usage peaks.
                    format: int32
                    maximum: 80.0
                    minimum: 5.0
                    type: integer
                  mode:
                    default: Auto
                    description: "`Auto` derives the cache sizes from the memory limit; `Fixed` uses the sizes given here."
                    enum:
                    - Auto
                    - Fixed
                    type: string
                  pageCacheBytes:
                    description: Size of the database page cache. Requires mode `Fixed`.
                    maxLength: 32
                    nullable: true
                    pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([numkMGTPE]|[KMGTPE]i|[eE][-+]?[0-9]+)?$
                    x-kubernetes-int-or-string: true
                  valueCacheBytes:
                    description: Size of the parsed-value cache. Requires mode `Fixed`.
                    maxLength: 32
                    nullable: true
                    pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([numkMGTPE]|[KMGTPE]i|[eE][-+]?[0-9]+)?$
                    x-kubernetes-int-or-string: true
                type: object
                x-kubernetes-validations:
                - message: cache.mode Fixed requires cache.pageCacheBytes and cache.valueCacheBytes
                  rule: self.mode != 'Fixed' || (has(self.pageCacheBytes) && has(self.valueCacheBytes))
                - message: cache.pageCacheBytes and cache.valueCacheBytes require cache.mode Fixed
                  rule: self.mode != 'Auto' || (!has(self.pageCacheBytes) && !has(self.valueCacheBytes))
              commonAnnotations:
                additionalProperties:
                  type: string
                description: |-
                  Annotations for every generated object, including pods, claims and the generated Secret.
                  Changing them restarts no pod.
                maxProperties: 64
                type: object
                x-kubernetes-validations:
                - message: annotations under flowerdb.dev/ are reserved for the operator
                  rule: self.all(key, !key.startsWith('flowerdb.dev/'))
              commonLabels:
                additionalProperties:
                  type: string
                description: |-
                  Labels for every generated object, including pods, claims and the generated Secret.
                  Changing them restarts no pod.
                maxProperties: 64
                type: object
                x-kubernetes-validations:
                - message: labels under flowerdb.dev/ and app.kubernetes.io/name, instance, component and managed-by are reserved for the operator
                  rule: self.all(key, !key.startsWith('flowerdb.dev/') && !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/instance', 'app.kubernetes.io/component', 'app.kubernetes.io/managed-by']))
              deletionProtection:
                description: |-
                  Refuses the deletion of this object. The condition DeletionProtected says whether that is
                  enforced.
                type: boolean
              disableTls:
                description: Uses no TLS at all, for a service mesh that encrypts the traffic. It excludes `tls`.
                type: boolean
              endUsers:
                description: Lets end users call the functions that allow them. Changing it restarts the pods.
                nullable: true
                properties:
                  anonymous:
                    default: true
                    description: Whether callers without a token may use functions that allow anyone.
                    type: boolean
                  clientAddressHeader:
                    description: The header in which a proxy reports an anonymous client's address, such as `X-Forwarded-For`.
                    maxLength: 128
                    nullable: true
                    pattern: ^[A-Za-z0-9_-]+$
                    type: string
                  clientAddressHops:
                    description: The position of the client's address in that header, counted from the end; 1 if absent.
                    format: int32
                    maximum: 16.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                  jwt:
                    description: The identity provider whose tokens are accepted.
                    nullable: true
                    properties:
                      audience:
                        description: The value that the audience claim must include.
                        maxLength: 2048
                        minLength: 1
                        type: string
                      audienceClaim:
                        description: The claim that holds the audience, such as `azp` or `client_id`; `aud` if absent.
                        maxLength: 256
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: must be the claim that identifies your application, such as aud, azp or client_id
                          rule: self != 'iss'
                      escapePartitions:
                        description: Whether that claim holds tenant ids such as `org_Ab12`, which are escaped to give partition names.
                        nullable: true
                        type: boolean
                      extraAudiences:
                        description: Further accepted audiences, such as the client ids of mobile apps.
                        items:
                          maxLength: 2048
                          pattern: ^[!-+.-~-]+$
                          type: string
                        maxItems: 32
                        type: array
                      issuer:
                        description: The required `iss` claim.
                        maxLength: 2048
                        minLength: 1
                        type: string
                      jwksUrl:
                        description: The provider's JWKS endpoint.
                        maxLength: 2048
                        nullable: true
                        pattern: ^https?://[A-Za-z0-9.-]+(:[0-9]{1,5})?(/[!-~]*)?$
                        type: string
                      keysSecretName:
                        description: A Secret whose entry `keys` holds a JWKS or PEM public keys. Changes need no restart.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: "must be a valid object name: lowercase letters, digits, '-' and '.'"
                          rule: self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                      partitionClaim:
                        description: The claim that names a user's partitions, or a path such as `o.id`; `partition` if absent.
                        maxLength: 256
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - audience
                    - issuer
                    type: object
                    x-kubernetes-validations:
                    - message: set exactly one of jwksUrl and keysSecretName
                      rule: has(self.jwksUrl) != has(self.keysSecretName)
                  origins:
                    description: Origins that may call, such as `https://example.com` or `capacitor://localhost`, or `*` for all.
                    items:
                      maxLength: 300
                      pattern: ^(\*|[a-z][a-z0-9+.-]*://[a-z0-9.-]+(:([0-9]{1,5}|\*))?)$
                      type: string
                    maxItems: 64
                    type: array
                  publicUrl:
                    description: The origin at which clients reach the cluster, such as `https://example.com`, for the URLs that actions see.
                    maxLength: 300
                    nullable: true
                    pattern: ^https?://[a-z0-9.-]+(:[0-9]{1,5})?/?$
                    type: string
                  requestsPerSecond:
                    description: The limit for each user or anonymous address on each pod; 100 if absent.
                    format: int32
                    maximum: 1000000.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                type: object
              expose:
                description: Routes to the client port from outside Kubernetes. None when absent.
                nullable: true
                properties:
                  allowPlaintext:
                    description: |-
                      Allows an Ingress without `tlsSecretName`, and a LoadBalancer Service for a client port that
                      takes plaintext. Tokens and rows are then readable on the way, unless something else encrypts.
                    type: boolean
                  httpRoute:
                    description: Creates the Gateway API HTTPRoute `NAME`.
                    nullable: true
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations of the HTTPRoute.
                        maxProperties: 64
                        type: object
                      hostnames:
                        description: The host names that clients use.
                        items:
                          type: string
                        maxItems: 16
                        minItems: 1
                        type: array
                      omitTimeouts:
                        description: Leaves `timeouts` out of the route, for gateways that reject the field, such as GKE's.
                        type: boolean
                      parentRefs:
                        description: The Gateways to attach to.
                        items:
                          description: A Gateway, or one of its listeners.
                          properties:
                            name:
                              description: Name of the Gateway.
                              type: string
                            namespace:
                              description: Its namespace. Defaults to that of the FlowerCluster.
                              nullable: true
                              type: string
                            sectionName:
                              description: Name of the listener. Defaults to all.
                              nullable: true
                              type: string
                          required:
                          - name
                          type: object
                        maxItems: 16
                        minItems: 1
                        type: array
                    required:
                    - hostnames
                    - parentRefs
                    type: object
                  ingress:
                    description: Creates the Ingress `NAME`.
                    nullable: true
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations of the Ingress.
                        maxProperties: 64
                        type: object
                      className:
                        description: The IngressClass. Defaults to that of the Kubernetes cluster.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      host:
                        description: The host name that clients use.
                        maxLength: 253
                        minLength: 1
                        type: string
                      tlsSecretName:
                        description: A Secret with the certificate that the proxy presents for `host`.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - host
                    type: object
                  loadBalancer:
                    description: Creates the LoadBalancer Service `NAME-external`.
                    nullable: true
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations of the Service.
                        maxProperties: 64
                        type: object
                      className:
                        description: The `loadBalancerClass`. Kubernetes refuses to change it in an existing Service.
                        maxLength: 317
                        minLength: 1
                        nullable: true
                        type: string
                      externalTrafficPolicy:
                        description: Which pods a Kubernetes node passes external traffic to.
                        enum:
                        - Cluster
                        - Local
                        nullable: true
                        type: string
                      sourceRanges:
                        description: CIDR ranges that may connect, if the provider supports it. All when empty.
                        items:
                          type: string
                        maxItems: 64
                        type: array
                    type: object
                type: object
              files:
                description: The store for the application's files. Disabled when absent. Changing it restarts the pods.
                nullable: true
                properties:
                  backup:
                    description: |-
                      Whether backups hold the bytes of files; true when absent. Turn it off only for a store that
                      is replicated.
                    nullable: true
                    type: boolean
                  grace:
                    default: 24h
                    description: How long the bytes of a deleted file outlast the last state that has it, from 1h to 87600h.
                    maxLength: 16
                    pattern: ^([0-9]+[hms])+$
                    type: string
                  store:
                    description: The store. Several clusters may share it.
                    properties:
                      claimName:
                        description: For a `file://` URL, a claim that all pods can mount.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: "must be a valid object name: lowercase letters, digits, '-' and '.'"
                          rule: self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                      endpoint:
                        description: |-
                          URL that replaces the provider's public endpoint. For S3, a host that starts with
                          `{bucket}.` selects virtual-hosted addressing.
                        maxLength: 1024
                        nullable: true
                        type: string
                      region:
                        description: S3 region; us-east-1 when absent.
                        maxLength: 64
                        nullable: true
                        type: string
                      secretName:
                        description: A Secret with the credentials for the store.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: "must be a valid object name: lowercase letters, digits, '-' and '.'"
                          rule: self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                      url:
                        description: |-
                          `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX`, or `file:///PATH`
                          within `claimName`.
                        maxLength: 1024
                        minLength: 1
                        type: string
                      workloadIdentity:
                        default: false
                        description: Allows credentials from the pod's environment and the cloud's metadata service.
                        type: boolean
                    required:
                    - url
                    type: object
                required:
                - store
                type: object
              groups:
                default: 1
                description: |-
                  Number of Raft groups, from 1 to 64. Changing it restarts no pod. Lowering it moves the
                  partitions of the highest groups to the others first.
                format: int32
                maximum: 64.0
                minimum: 1.0
                type: integer
              hibernated:
                default: false
                description: Stops all pods and keeps their volumes.
                type: boolean
              image:
                description: |-
                  Container image of the database. Defaults to `status.image`, or to the operator's default
                  for a new cluster, so neither upgrading the operator nor removing this field restarts pods.
                maxLength: 512
                minLength: 1
                nullable: true
                type: string
              imagePullPolicy:
                default: IfNotPresent
                description: Image pull policy.
                enum:
                - Always
                - IfNotPresent
                - Never
                type: string
              imagePullSecrets:
                description: Image pull Secrets.
                items:
                  description: A name of an object in the same namespace.
                  properties:
                    name:
                      description: Name of the object.
                      maxLength: 253
                      minLength: 1
                      type: string
                      x-kubernetes-validations:
                      - message: "must be a valid object name: lowercase letters, digits, '-' and '.'"
                        rule: self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                  required:
                  - name
                  type: object
                maxItems: 16
                type: array
              maintenance:
                description: Makes every restart that is not a repair wait for a window or an approval. Disabled when absent.
                nullable: true
                properties:
                  requireApproval:
                    description: |-
                      Restarts wait until the annotation `flowerdb.dev/approve-restart` has the value of
                      `status.maintenance.id`.
                    type: boolean
                  window:
                    description: Restarts begin only within this recurring period.
                    nullable: true
                    properties:
                      duration:
                        description: Its length, from `1m` to `168h`.
                        maxLength: 32
                        minLength: 1
                        type: string
                      schedule:
                        description: Its start, as a cron expression with five fields, such as `0 2 * * 6`.
                        maxLength: 128
                        minLength: 1
                        type: string
                      timeZone:
                        default: UTC
                        description: The time zone of the schedule, such as `Europe/Paris`.
                        maxLength: 64
                        minLength: 1
                        type: string
                    required:
                    - duration
                    - schedule
                    type: object
                type: object
                x-kubernetes-validations:
                - message: set window, requireApproval or both
                  rule: has(self.window) || (has(self.requireApproval) && self.requireApproval)
              monitoring:
                default:
                  podMonitor: true
                description: Prometheus integration.
                properties:
                  labels:
                    additionalProperties:
                      type: string
                    description: Labels of the PodMonitor, for a Prometheus that selects by label.
                    type: object
                  podMonitor:
                    default: true
                    description: Creates a PodMonitor if its CRD is installed.
                    type: boolean
                type: object
              networkPolicy:
                description: Creates a NetworkPolicy that restricts connections to the pods. Disabled when absent.
                nullable: true
                properties:
                  admins:
                    description: NetworkPolicy peers that may use the admin port, such as Prometheus.
                    items:
                      type: object
                      properties:
                        ipBlock:
                          type: object
                          properties:
                            cidr:
                              type: string
                            except:
                              type: array
                              items:
                                type: string
                          required:
                          - cidr
                        namespaceSelector:
                          type: object
                          properties:
                            matchExpressions:
                              type: array
                              items:
                                type: object
                                properties:
                                  key:
                                    type: string
                                  operator:
                                    type: string
                                  values:
                                    type: array
                                    items:
                                      type: string
                                required:
                                - key
                                - operator
                            matchLabels:
                              additionalProperties:
                                type: string
                              type: object
                        podSelector:
                          type: object
                          properties:
                            matchExpressions:
                              type: array
                              items:
                                type: object
                                properties:
                                  key:
                                    type: string
                                  operator:
                                    type: string
                                  values:
                                    type: array
                                    items:
                                      type: string
                                required:
                                - key
                                - operator
                            matchLabels:
                              additionalProperties:
                                type: string
                              type: object
                    maxItems: 64
                    type: array
                  clients:
                    description: |-
                      NetworkPolicy peers that may use the client port. If absent, all pods in the namespace; if
                      empty, nobody.
                    items:
                      type: object
                      properties:
                        ipBlock:
                          type: object
                          properties:
                            cidr:
                              type: string
                            except:
                              type: array
                              items:
                                type: string
                          required:
                          - cidr
                        namespaceSelector:
                          type: object
                          properties:
                            matchExpressions:
                              type: array
                              items:
                                type: object
                                properties:
                                  key:
                                    type: string
                                  operator:
                                    type: string
                                  values:
                                    type: array
                                    items:
                                      type: string
                                required:
                                - key
                                - operator
                            matchLabels:
                              additionalProperties:
                                type: string
                              type: object
                        podSelector:
                          type: object
                          properties:
                            matchExpressions:
                              type: array
                              items:
                                type: object
                                properties:
                                  key:
                                    type: string
                                  operator:
                                    type: string
                                  values:
                                    type: array
                                    items:
                                      type: string
                                required:
                                - key
                                - operator
                            matchLabels:
                              additionalProperties:
                                type: string
                              type: object
                    maxItems: 64
                    nullable: true
                    type: array
                type: object
              paused:
                default: false
                description: |-
                  Suspends reconciliation. The status is still updated, and `volumeClaims.whenDeleted` still
                  applies.
                type: boolean
              pod:
                default: {}
                description: Pod template settings.
                properties:
                  affinity:
                    description: Affinity. It adds to the operator's, by which the pods of a group prefer different nodes.
                    nullable: true
                    properties:
                      nodeAffinity:
                        type: object
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            type: array
                            items:
                              type: object
                              properties:
                                preference:
                                  type: object
                                  properties:
                                    matchExpressions:
                                      type: array
                                      items:
                                        type: object
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            type: array
                                            items:
                                              type: string
                                        required:
                                        - key
                                        - operator
                                    matchFields:
                                      type: array
                                      items:
                                        type: object
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            type: array
                                            items:
                                              type: string
                                        required:
                                        - key
                                        - operator
                                weight:
                                  type: integer
                                  format: int32
                                  minimum: -2147483648
                                  maximum: 2147483647
                              required:
                              - preference
                              - weight
                          requiredDuringSchedulingIgnoredDuringExecution:
                            type: object
                            properties:
                              nodeSelectorTerms:
                                type: array
                                items:
                                  type: object
                                  properties:
                                    matchExpressions:
                                      type: array
                                      items:
                                        type: object
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            type: array
                                            items:
                                              type: string
                                        required:
                                        - key
                                        - operator
                                    matchFields:
                                      type: array
                                      items:
                                        type: object
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            type: array
                                            items:
                                              type: string
                                        required:
                                        - key
                                        - operator
                            required:
                            - nodeSelectorTerms
                      podAffinity:
                        type: object
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            type: array
                            items:
                              type: object
                              properties:
                                podAffinityTerm:
                                  type: object
                                  properties:
                                    labelSelector:
                                      type: object
                                      properties:
                                        matchExpressions:
                                          type: array
                                          items:
                                            type: object
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                type: array
                                                items:
                                                  type: string
                                            required:
                                            - key
                                            - operator
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                    matchLabelKeys:
                                      type: array
                                      items:
                                        type: string
                                    mismatchLabelKeys:
                                      type: array
                                      items:
                                        type: string
                                    namespaceSelector:
                                      type: object
                                      properties:
                                        matchExpressions:
                                          type: array
                                          items:
                                            type: object
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                type: array
                                                items:
                                                  type: string
                                            required:
                                            - key
                                            - operator
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                    namespaces:
                                      type: array
                                      items:
                                        type: string
                                    topologyKey:
                                      type: string
                                  required:
                                  - topologyKey
                                weight:
                                  type: integer
                                  format: int32
                                  minimum: -2147483648
                                  maximum: 2147483647
                              required:
                              - podAffinityTerm
                              - weight
                          requiredDuringSchedulingIgnoredDuringExecution:
                            type: array
                            items:
                              type: object
                              properties:
                                labelSelector:
                                  type: object
                                  properties:
                                    matchExpressions:
                                      type: array
                                      items:
                                        type: object
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            type: array
                                            items:
                                              type: string
                                        required:
                                        - key
                                        - operator
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      type: object
                                matchLabelKeys:
                                  type: array
                                  items:
                                    type: string
                                mismatchLabelKeys:
                                  type: array
                                  items:
                                    type: string
                                namespaceSelector:
                                  type: object
                                  properties:
                                    matchExpressions:
                                      type: array
                                      items:
                                        type: object
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            type: array
                                            items:
                                              type: string
                                        required:
                                        - key
                                        - operator
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      type: object
                                namespaces:
                                  type: array
                                  items:
                                    type: string
                                topologyKey:
                                  type: string
                              required:
                              - topologyKey
                      podAntiAffinity:
                        type: object
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            type: array
                            items:
                              type: object
                              properties:
                                podAffinityTerm:
                                  type: object
                                  properties:
                                    labelSelector:
                                      type: object
                                      properties:
                                        matchExpressions:
                                          type: array
                                          items:
                                            type: object
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                type: array
                                                items:
                                                  type: string
                                            required:
                                            - key
                                            - operator
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                    matchLabelKeys:
                                      type: array
                                      items:
                                        type: string
                                    mismatchLabelKeys:
                                      type: array
                                      items:
                                        type: string
                                    namespaceSelector:
                                      type: object
                                      properties:
                                        matchExpressions:
                                          type: array
                                          items:
                                            type: object
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                type: array
                                                items:
                                                  type: string
                                            required:
                                            - key
                                            - operator
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                    namespaces:
                                      type: array
                                      items:
                                        type: string
                                    topologyKey:
                                      type: string
                                  required:
                                  - topologyKey
                                weight:
                                  type: integer
                                  format: int32
                                  minimum: -2147483648
                                  maximum: 2147483647
                              required:
                              - podAffinityTerm
                              - weight
                          requiredDuringSchedulingIgnoredDuringExecution:
                            type: array
                            items:
                              type: object
                              properties:
                                labelSelector:
                                  type: object
                                  properties:
                                    matchExpressions:
                                      type: array
                                      items:
                                        type: object
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            type: array
                                            items:
                                              type: string
                                        required:
                                        - key
                                        - operator
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      type: object
                                matchLabelKeys:
                                  type: array
                                  items:
                                    type: string
                                mismatchLabelKeys:
                                  type: array
                                  items:
                                    type: string
                                namespaceSelector:
                                  type: object
                                  properties:
                                    matchExpressions:
                                      type: array
                                      items:
                                        type: object
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            type: array
                                            items:
                                              type: string
                                        required:
                                        - key
                                        - operator
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      type: object
                                namespaces:
                                  type: array
                                  items:
                                    type: string
                                topologyKey:
                                  type: string
                              required:
                              - topologyKey
                    type: object
                  annotations:
                    additionalProperties:
                      type: string
                    description: Additional pod annotations. Changing them restarts the pods.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: annotations under flowerdb.dev/ are reserved for the operator
                      rule: self.all(key, !key.startsWith('flowerdb.dev/'))
                  env:
                    description: |-
                      Additional environment variables, such as `FLOWER_LOG`. Variables that the operator manages
                      are rejected.
                    items:
                      description: An environment variable of a container.
                      properties:
                        name:
                          description: Name of the variable.
                          maxLength: 253
                          minLength: 1
                          type: string
                        value:
                          description: Value of the variable.
                          maxLength: 32768
                          nullable: true
                          type: string
                        valueFrom:
                          description: Source of the value, as an alternative to `value`.
                          nullable: true
                          properties:
                            configMapKeyRef:
                              type: object
                              properties:
                                key:
                                  type: string
                                name:
                                  type: string
                                optional:
                                  type: boolean
                              required:
                              - key
                              - name
                            fieldRef:
                              type: object
                              properties:
                                apiVersion:
                                  type: string
                                fieldPath:
                                  type: string
                              required:
                              - fieldPath
                            resourceFieldRef:
                              type: object
                              properties:
                                containerName:
                                  type: string
                                divisor:
                                  x-kubernetes-int-or-string: true
                                  nullable: true
                                resource:
                                  type: string
                              required:
                              - resource
                            secretKeyRef:
                              type: object
                              properties:
                                key:
                                  type: string
                                name:
                                  type: string
                                optional:
                                  type: boolean
                              required:
                              - key
                              - name
                          type: object
                      required:
                      - name
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-validations:
                    - message: pod.env contains a variable that is reserved for the operator; see the FlowerCluster reference
                      rule: self.all(one, !(one.name in ['POD_NAME', 'FLOWER_DATA', 'FLOWER_NAME', 'FLOWER_GROUP', 'FLOWER_ADVERTISE', 'FLOWER_AUTH_DIR', 'FLOWER_CACHE_MODE', 'FLOWER_PAGE_CACHE_BYTES', 'FLOWER_VALUE_CACHE_BYTES', 'FLOWER_HEADROOM_PERCENT', 'FLOWER_SNAPSHOT_AFTER_LOG_BYTES', 'FLOWER_RECEIPT_RETENTION_MS', 'FLOWER_LOG_FORMAT', 'FLOWER_STOP_GRACE_MS', 'FLOWER_LISTEN', 'FLOWER_CLIENT_PORT', 'FLOWER_PEER_PORT', 'FLOWER_ADMIN_PORT', 'FLOWER_MEMORY_LIMIT_BYTES']))
                  initContainers:
                    description: Containers that run to completion, in order, before the sidecars and the database start.
                    items:
                      description: A sidecar or an init container.
                      properties:
                        args:
                          description: Arguments of the entrypoint.
                          items:
                            type: string
                          type: array
                        command:
                          description: Replaces the image's entrypoint.
                          items:
                            type: string
                          type: array
                        env:
                          description: Environment variables.
                          items:
                            description: An environment variable of a container.
                            properties:
                              name:
                                description: Name of the variable.
                                maxLength: 253
                                minLength: 1
                                type: string
                              value:
                                description: Value of the variable.
                                maxLength: 32768
                                nullable: true
                                type: string
                              valueFrom:
                                description: Source of the value, as an alternative to `value`.
                                nullable: true
                                properties:
                                  configMapKeyRef:
                                    type: object
                                    properties:
                                      key:
                                        type: string
                                      name:
                                        type: string
                                      optional:
                                        type: boolean
                                    required:
                                    - key
                                    - name
                                  fieldRef:
                                    type: object
                                    properties:
                                      apiVersion:
                                        type: string
                                      fieldPath:
                                        type: string
                                    required:
                                    - fieldPath
                                  resourceFieldRef:
                                    type: object
                                    properties:
                                      containerName:
                                        type: string
                                      divisor:
                                        x-kubernetes-int-or-string: true
                                        nullable: true
                                      resource:
                                        type: string
                                    required:
                                    - resource
                                  secretKeyRef:
                                    type: object
                                    properties:
                                      key:
                                        type: string
                                      name:
                                        type: string
                                      optional:
                                        type: boolean
                                    required:
                                    - key
                                    - name
                                type: object
                            required:
                            - name
                            type: object
                          maxItems: 64
                          type: array
                        envFrom:
                          description: Secrets and ConfigMaps whose keys become variables.
                          items:
                            type: object
                            properties:
                              configMapRef:
                                type: object
                                properties:
                                  name:
                                    type: string
                                  optional:
                                    type: boolean
                                required:
                                - name
                              prefix:
                                type: string
                              secretRef:
                                type: object
                                properties:
                                  name:
                                    type: string
                                  optional:
                                    type: boolean
                                required:
                                - name
                          maxItems: 16
                          type: array
                        image:
                          description: Container image.
                          maxLength: 512
                          minLength: 1
                          type: string
                        imagePullPolicy:
                          default: IfNotPresent
                          description: Image pull policy.
                          enum:
                          - Always
                          - IfNotPresent
                          - Never
                          type: string
                        livenessProbe:
                          description: The container is restarted if this probe fails. Only for sidecars.
                          nullable: true
                          properties:
                            exec:
                              type: object
                              properties:
                                command:
                                  type: array
                                  items:
                                    type: string
                            failureThreshold:
                              type: integer
                              format: int32
                              minimum: -2147483648
                              maximum: 2147483647
                            grpc:
                              type: object
                              properties:
                                port:
                                  type: integer
                                  format: int32
                                  minimum: -2147483648
                                  maximum: 2147483647
                                service:
                                  type: string
                              required:
                              - port
                            httpGet:
                              type: object
                              properties:
                                host:
                                  type: string
                                httpHeaders:
                                  type: array
                                  items:
                                    type: object
                                    properties:
                                      name:
                                        type: string
                                      value:
                                        type: string
                                    required:
                                    - name
                                    - value
                                path:
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                                scheme:
                                  type: string
                              required:
                              - port
                            initialDelaySeconds:
                              type: integer
                              format: int32
                              minimum: -2147483648
                              maximum: 2147483647
                            periodSeconds:
                              type: integer
                              format: int32
                              minimum: -2147483648
                              maximum: 2147483647
                            successThreshold:
                              type: integer
                              format: int32
                              minimum: -2147483648
                              maximum: 2147483647
                            tcpSocket:
                              type: object
                              properties:
                                host:
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                              required:
                              - port
                            terminationGracePeriodSeconds:
                              type: integer
                              format: int64
                            timeoutSeconds:
                              type: integer
                              format: int32
                              minimum: -2147483648
                              maximum: 2147483647
                          type: object
                        name:
                          description: Name of the container.
                          maxLength: 63
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: the name flower is reserved for the database container
                            rule: self != 'flower'
                        ports:
                          description: The ports that it listens on.
                          items:
                            description: A port of a container.
                            properties:
                              containerPort:
                                description: Port number.
                                format: int32
                                maximum: 65535.0
                                minimum: 1.0
                                type: integer
                                x-kubernetes-validations:
                                - message: the ports 7700 to 7702 are reserved for the database
                                  rule: self < 7700 || self > 7702
                              name:
                                description: Name of the port.
                                maxLength: 15
                                minLength: 1
                                nullable: true
                                type: string
                                x-kubernetes-validations:
                                - message: the port names client, peer and admin are reserved for the database
                                  rule: "!(self in ['client', 'peer', 'admin'])"
                              protocol:
                                default: TCP
                                description: TCP or UDP.
                                enum:
                                - TCP
                                - UDP
                                type: string
                            required:
                            - containerPort
                            type: object
                          maxItems: 16
                          type: array
                        resources:
                          default: {}
                          description: Its resources, in addition to `spec.resources`.
                          properties:
                            limits:
                              additionalProperties:
                                maxLength: 32
                                pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([numkMGTPE]|[KMGTPE]i|[eE][-+]?[0-9]+)?$
                                x-kubernetes-preserve-unknown-fields: true
                              description: Resource limits, as in a Pod. The database sizes its caches from its `memory`.
                              type: object
                            requests:
                              additionalProperties:
                                maxLength: 32
                                pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([numkMGTPE]|[KMGTPE]i|[eE][-+]?[0-9]+)?$
                                x-kubernetes-preserve-unknown-fields: true
                              description: Resource requests, as in a Pod.
                              type: object
                          type: object
                        securityContext:
                          description: Its user, group and root file system. It never has privileges or capabilities.
                          nullable: true
                          properties:
                            readOnlyRootFilesystem:
                              description: Mounts the image read-only.
                              nullable: true
                              type: boolean
                            runAsGroup:
                              description: Primary group ID; that of the pod when absent.
                              format: int32
                              minimum: 0.0
                              nullable: true
                              type: integer
                              maximum: 2147483647
                            runAsUser:
                              description: User ID; that of the pod when absent. Must not be root.
                              format: int32
                              minimum: 1.0
                              nullable: true
                              type: integer
                              maximum: 2147483647
                          type: object
                        startupProbe:
                          description: The database starts once this probe succeeds. Only for sidecars.
                          nullable: true
                          properties:
                            exec:
                              type: object
                              properties:
                                command:
                                  type: array
                                  items:
                                    type: string
                            failureThreshold:
                              type: integer
                              format: int32
                              minimum: -2147483648
                              maximum: 2147483647
                            grpc:
                              type: object
                              properties:
                                port:
                                  type: integer
                                  format: int32
                                  minimum: -2147483648
                                  maximum: 2147483647
                                service:
                                  type: string
                              required:
                              - port
                            httpGet:
                              type: object
                              properties:
                                host:
                                  type: string
                                httpHeaders:
                                  type: array
                                  items:
                                    type: object
                                    properties:
                                      name:
                                        type: string
                                      value:
                                        type: string
                                    required:
                                    - name
                                    - value
                                path:
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                                scheme:
                                  type: string
                              required:
                              - port
                            initialDelaySeconds:
                              type: integer
                              format: int32
                              minimum: -2147483648
                              maximum: 2147483647
                            periodSeconds:
                              type: integer
                              format: int32
                              minimum: -2147483648
                              maximum: 2147483647
                            successThreshold:
                              type: integer
                              format: int32
                              minimum: -2147483648
                              maximum: 2147483647
                            tcpSocket:
                              type: object
                              properties:
                                host:
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                              required:
                              - port
                            terminationGracePeriodSeconds:
                              type: integer
                              format: int64
                            timeoutSeconds:
                              type: integer
                              format: int32
                              minimum: -2147483648
                              maximum: 2147483647
                          type: object
                        volumeMounts:
                          description: Mounts of `pod.volumes`, and read-only mounts of `data` and `auth`.
                          items:
                            description: A mount of a volume.
                            properties:
                              mountPath:
                                description: Absolute path in the container.
                                maxLength: 1024
                                minLength: 1
                                type: string
                              name:
                                description: Name of the volume.
                                maxLength: 63
                                minLength: 1
                                type: string
                              readOnly:
                                description: Forbids writes.
                                type: boolean
                              subPath:
                                description: Mounts only this path within the volume.
                                maxLength: 1024
                                nullable: true
                                type: string
                            required:
                            - mountPath
                            - name
                            type: object
                          maxItems: 16
                          type: array
                          x-kubernetes-validations:
                          - message: "the volumes data and auth can be mounted only with readOnly: true"
                            rule: self.all(one, !(one.name in ['data', 'auth']) || (has(one.readOnly) && one.readOnly))
                        workingDir:
                          description: Working directory.
                          nullable: true
                          type: string
                      required:
                      - image
                      - name
                      type: object
                    maxItems: 8
                    type: array
                  labels:
                    additionalProperties:
                      type: string
                    description: Additional pod labels. Changing them restarts the pods.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: labels under flowerdb.dev/ and app.kubernetes.io/ are reserved for the operator
                      rule: self.all(key, !key.startsWith('flowerdb.dev/') && !key.startsWith('app.kubernetes.io/'))
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Labels of the nodes that may run the pods.
                    type: object
                  priorityClassName:
                    description: Priority class.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  securityContext:
                    description: |-
                      User and group IDs of the pods. If absent, all three are 65532. If present, only the
                      listed IDs are set: use `{}` where the platform assigns them, as OpenShift does.
                    nullable: true
                    properties:
                      fsGroup:
                        description: Group that owns the data volume.
                        format: int32
                        minimum: 0.0
                        nullable: true
                        type: integer
                        maximum: 2147483647
                      runAsGroup:
                        description: Primary group ID of the process.
                        format: int32
                        minimum: 0.0
                        nullable: true
                        type: integer
                        maximum: 2147483647
                      runAsUser:
                        description: User ID of the process. Must not be root.
                        format: int32
                        minimum: 1.0
                        nullable: true
                        type: integer
                        maximum: 2147483647
                    type: object
                  serviceAccountName:
                    description: |-
                      An existing ServiceAccount for the pods. If absent, the operator creates one with the
                      cluster's name.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: "must be a valid object name: lowercase letters, digits, '-' and '.'"
                      rule: self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                  sidecars:
                    description: Containers that start before the database and stop after it.
                    items:
                      description: A sidecar or an init container.
                      properties:
                        args:
                          description: Arguments of the entrypoint.
                          items:
                            type: string
                          type: array
                        command:
                          description: Replaces the image's entrypoint.
                          items:
                            type: string
                          type: array
                        env:
                          description: Environment variables.
                          items:
                            description: An environment variable of a container.
                            properties:
                              name:
                                description: Name of the variable.
                                maxLength: 253
                                minLength: 1
                                type: string
                              value:
                                description: Value of the variable.
                                maxLength: 32768
                                nullable: true
                                type: string
                              valueFrom:
                                description: Source of the value, as an alternative to `value`.
                                nullable: true
                                properties:
                                  configMapKeyRef:
                                    type: object
                                    properties:
                                      key:
                                        type: string
                                      name:
                                        type: string
                                      optional:
                                        type: boolean
                                    required:
                                    - key
                                    - name
                                  fieldRef:
                                    type: object
                                    properties:
                                      apiVersion:
                                        type: string
                                      fieldPath:
                                        type: string
                                    required:
                                    - fieldPath
                                  resourceFieldRef:
                                    type: object
                                    properties:
                                      containerName:
                                        type: string
                                      divisor:
                                        x-kubernetes-int-or-string: true
                                        nullable: true
                                      resource:
                                        type: string
                                    required:
                                    - resource
                                  secretKeyRef:
                                    type: object
                                    properties:
                                      key:
                                        type: string
                                      name:
                                        type: string
                                      optional:
                                        type: boolean
                                    required:
                                    - key
                                    - name
                                type: object
                            required:
                            - name
                            type: object
                          maxItems: 64
                          type: array
                        envFrom:
                          description: Secrets and ConfigMaps whose keys become variables.
                          items:
                            type: object
                            properties:
                              configMapRef:
                                type: object
                                properties:
                                  name:
                                    type: string
                                  optional:
                                    type: boolean
                                required:
                                - name
                              prefix:
                                type: string
                              secretRef:
                                type: object
                                properties:
                                  name:
                                    type: string
                                  optional:
                                    type: boolean
                                required:
                                - name
                          maxItems: 16
                          type: array
                        image:
                          description: Container image.
                          maxLength: 512
                          minLength: 1
                          type: string
                        imagePullPolicy:
                          default: IfNotPresent
                          description: Image pull policy.
                          enum:
                          - Always
                          - IfNotPresent
                          - Never
                          type: string
                        livenessProbe:
                          description: The container is restarted if this probe fails. Only for sidecars.
                          nullable: true
                          properties:
                            exec:
                              type: object
                              properties:
                                command:
                                  type: array
                                  items:
                                    type: string
                            failureThreshold:
                              type: integer
                              format: int32
                              minimum: -2147483648
                              maximum: 2147483647
                            grpc:
                              type: object
                              properties:
                                port:
                                  type: integer
                                  format: int32
                                  minimum: -2147483648
                                  maximum: 2147483647
                                service:
                                  type: string
                              required:
                              - port
                            httpGet:
                              type: object
                              properties:
                                host:
                                  type: string
                                httpHeaders:
                                  type: array
                                  items:
                                    type: object
                                    properties:
                                      name:
                                        type: string
                                      value:
                                        type: string
                                    required:
                                    - name
                                    - value
                                path:
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                                scheme:
                                  type: string
                              required:
                              - port
                            initialDelaySeconds:
                              type: integer
                              format: int32
                              minimum: -2147483648
                              maximum: 2147483647
                            periodSeconds:
                              type: integer
                              format: int32
                              minimum: -2147483648
                              maximum: 2147483647
                            successThreshold:
                              type: integer
                              format: int32
                              minimum: -2147483648
                              maximum: 2147483647
                            tcpSocket:
                              type: object
                              properties:
                                host:
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                              required:
                              - port
                            terminationGracePeriodSeconds:
                              type: integer
                              format: int64
                            timeoutSeconds:
                              type: integer
                              format: int32
                              minimum: -2147483648
                              maximum: 2147483647
                          type: object
                        name:
                          description: Name of the container.
                          maxLength: 63
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: the name flower is reserved for the database container
                            rule: self != 'flower'
                        ports:
                          description: The ports that it listens on.
                          items:
                            description: A port of a container.
                            properties:
                              containerPort:
                                description: Port number.
                                format: int32
                                maximum: 65535.0
                                minimum: 1.0
                                type: integer
                                x-kubernetes-validations:
                                - message: the ports 7700 to 7702 are reserved for the database
                                  rule: self < 7700 || self > 7702
                              name:
                                description: Name of the port.
                                maxLength: 15
                                minLength: 1
                                nullable: true
                                type: string
                                x-kubernetes-validations:
                                - message: the port names client, peer and admin are reserved for the database
                                  rule: "!(self in ['client', 'peer', 'admin'])"
                              protocol:
                                default: TCP
                                description: TCP or UDP.
                                enum:
                                - TCP
                                - UDP
                                type: string
                            required:
                            - containerPort
                            type: object
                          maxItems: 16
                          type: array
                        resources:
                          default: {}
                          description: Its resources, in addition to `spec.resources`.
                          properties:
                            limits:
                              additionalProperties:
                                maxLength: 32
                                pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([numkMGTPE]|[KMGTPE]i|[eE][-+]?[0-9]+)?$
                                x-kubernetes-preserve-unknown-fields: true
                              description: Resource limits, as in a Pod. The database sizes its caches from its `memory`.
                              type: object
                            requests:
                              additionalProperties:
                                maxLength: 32
                                pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([numkMGTPE]|[KMGTPE]i|[eE][-+]?[0-9]+)?$
                                x-kubernetes-preserve-unknown-fields: true
                              description: Resource requests, as in a Pod.
                              type: object
                          type: object
                        securityContext:
                          description: Its user, group and root file system. It never has privileges or capabilities.
                          nullable: true
                          properties:
                            readOnlyRootFilesystem:
                              description: Mounts the image read-only.
                              nullable: true
                              type: boolean
                            runAsGroup:
                              description: Primary group ID; that of the pod when absent.
                              format: int32
                              minimum: 0.0
                              nullable: true
                              type: integer
                              maximum: 2147483647
                            runAsUser:
                              description: User ID; that of the pod when absent. Must not be root.
                              format: int32
                              minimum: 1.0
                              nullable: true
                              type: integer
                              maximum: 2147483647
                          type: object
                        startupProbe:
                          description: The database starts once this probe succeeds. Only for sidecars.
                          nullable: true
                          properties:
                            exec:
                              type: object
                              properties:
                                command:
                                  type: array
                                  items:
                                    type: string
                            failureThreshold:
                              type: integer
                              format: int32
                              minimum: -2147483648
                              maximum: 2147483647
                            grpc:
                              type: object
                              properties:
                                port:
                                  type: integer
                                  format: int32
                                  minimum: -2147483648
                                  maximum: 2147483647
                                service:
                                  type: string
                              required:
                              - port
                            httpGet:
                              type: object
                              properties:
                                host:
                                  type: string
                                httpHeaders:
                                  type: array
                                  items:
                                    type: object
                                    properties:
                                      name:
                                        type: string
                                      value:
                                        type: string
                                    required:
                                    - name
                                    - value
                                path:
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                                scheme:
                                  type: string
                              required:
                              - port
                            initialDelaySeconds:
                              type: integer
                              format: int32
                              minimum: -2147483648
                              maximum: 2147483647
                            periodSeconds:
                              type: integer
                              format: int32
                              minimum: -2147483648
                              maximum: 2147483647
                            successThreshold:
                              type: integer
                              format: int32
                              minimum: -2147483648
                              maximum: 2147483647
                            tcpSocket:
                              type: object
                              properties:
                                host:
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                              required:
                              - port
                            terminationGracePeriodSeconds:
                              type: integer
                              format: int64
                            timeoutSeconds:
                              type: integer
                              format: int32
                              minimum: -2147483648
                              maximum: 2147483647
                          type: object
                        volumeMounts:
                          description: Mounts of `pod.volumes`, and read-only mounts of `data` and `auth`.
                          items:
                            description: A mount of a volume.
                            properties:
                              mountPath:
                                description: Absolute path in the container.
                                maxLength: 1024
                                minLength: 1
                                type: string
                              name:
                                description: Name of the volume.
                                maxLength: 63
                                minLength: 1
                                type: string
                              readOnly:
                                description: Forbids writes.
                                type: boolean
                              subPath:
                                description: Mounts only this path within the volume.
                                maxLength: 1024
                                nullable: true
                                type: string
                            required:
                            - mountPath
                            - name
                            type: object
                          maxItems: 16
                          type: array
                          x-kubernetes-validations:
                          - message: "the volumes data and auth can be mounted only with readOnly: true"
                            rule: self.all(one, !(one.name in ['data', 'auth']) || (has(one.readOnly) && one.readOnly))
                        workingDir:
                          description: Working directory.
                          nullable: true
                          type: string
                      required:
                      - image
                      - name
                      type: object
                    maxItems: 8
                    type: array
                  stopDelaySeconds:
                    description: |-
                      How long a stopping pod keeps serving after it has left its Services, from 5 to 50; 5 when
                      absent. The termination grace period is 55 seconds longer.
                    format: int32
                    maximum: 50.0
                    minimum: 5.0
                    nullable: true
                    type: integer
                  tolerations:
                    description: Tolerations.
                    items:
                      type: object
                      properties:
                        effect:
                          type: string
                        key:
                          type: string
                        operator:
                          type: string
                        tolerationSeconds:
                          type: integer
                          format: int64
                        value:
                          type: string
                    type: array
                  topologySpreadConstraints:
                    description: Topology spread constraints. By default, pods prefer different zones.
                    items:
                      type: object
                      properties:
                        labelSelector:
                          type: object
                          properties:
                            matchExpressions:
                              type: array
                              items:
                                type: object
                                properties:
                                  key:
                                    type: string
                                  operator:
                                    type: string
                                  values:
                                    type: array
                                    items:
                                      type: string
                                required:
                                - key
                                - operator
                            matchLabels:
                              additionalProperties:
                                type: string
                              type: object
                        matchLabelKeys:
                          type: array
                          items:
                            type: string
                        maxSkew:
                          type: integer
                          format: int32
                          minimum: -2147483648
                          maximum: 2147483647
                        minDomains:
                          type: integer
                          format: int32
                          minimum: -2147483648
                          maximum: 2147483647
                        nodeAffinityPolicy:
                          type: string
                        nodeTaintsPolicy:
                          type: string
                        topologyKey:
                          type: string
                        whenUnsatisfiable:
                          type: string
                      required:
                      - maxSkew
                      - topologyKey
                      - whenUnsatisfiable
                    type: array
                  volumeMounts:
                    description: Mounts of `volumes` in the database container.
                    items:
                      description: A mount of a volume.
                      properties:
                        mountPath:
                          description: Absolute path in the container.
                          maxLength: 1024
                          minLength: 1
                          type: string
                        name:
                          description: Name of the volume.
                          maxLength: 63
                          minLength: 1
                          type: string
                        readOnly:
                          description: Forbids writes.
                          type: boolean
                        subPath:
                          description: Mounts only this path within the volume.
                          maxLength: 1024
                          nullable: true
                          type: string
                      required:
                      - mountPath
                      - name
                      type: object
                    maxItems: 16
                    type: array
                  volumes:
                    description: Additional volumes.
                    items:
                      description: A volume with exactly one source.
                      properties:
                        configMap:
                          description: A ConfigMap.
                          nullable: true
                          properties:
                            defaultMode:
                              type: integer
                              format: int32
                              minimum: -2147483648
                              maximum: 2147483647
                            items:
                              type: array
                              items:
                                type: object
                                properties:
                                  key:
                                    type: string
                                  mode:
                                    type: integer
                                    format: int32
                                    minimum: -2147483648
                                    maximum: 2147483647
                                  path:
                                    type: string
                                required:
                                - key
                                - path
                            name:
                              type: string
                            optional:
                              type: boolean
                          required:
                          - name
                          type: object
                        csi:
                          description: An inline volume of a CSI driver.
                          nullable: true
                          properties:
                            driver:
                              type: string
                            fsType:
                              type: string
                            nodePublishSecretRef:
                              type: object
                              properties:
                                name:
                                  type: string
                              required:
                              - name
                            readOnly:
                              type: boolean
                            volumeAttributes:
                              additionalProperties:
                                type: string
                              type: object
                          required:
                          - driver
                          type: object
                        downwardAPI:
                          description: Fields of the pod.
                          nullable: true
                          properties:
                            defaultMode:
                              type: integer
                              format: int32
                              minimum: -2147483648
                              maximum: 2147483647
                            items:
                              type: array
                              items:
                                type: object
                                properties:
                                  fieldRef:
                                    type: object
                                    properties:
                                      apiVersion:
                                        type: string
                                      fieldPath:
                                        type: string
                                    required:
                                    - fieldPath
                                  mode:
                                    type: integer
                                    format: int32
                                    minimum: -2147483648
                                    maximum: 2147483647
                                  path:
                                    type: string
                                  resourceFieldRef:
                                    type: object
                                    properties:
                                      containerName:
                                        type: string
                                      divisor:
                                        x-kubernetes-int-or-string: true
                                        nullable: true
                                      resource:
                                        type: string
                                    required:
                                    - resource
                                required:
                                - path
                          type: object
                        emptyDir:
                          description: A directory that lasts as long as the pod.
                          nullable: true
                          properties:
                            medium:
                              type: string
                            sizeLimit:
                              x-kubernetes-int-or-string: true
                              nullable: true
                          type: object
                        name:
                          description: Name of the volume.
                          maxLength: 63
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: the volume names data, auth, tmp, app-env, egress-ca, jwt, tls, backup, restore and flower-* are reserved for the operator
                            rule: "!(self in ['data', 'auth', 'tmp', 'app-env', 'egress-ca', 'jwt', 'tls', 'backup', 'restore']) && !self.startsWith('flower-')"
                        persistentVolumeClaim:
                          description: A claim that all pods share.
                          nullable: true
                          properties:
                            claimName:
                              type: string
                            readOnly:
                              type: boolean
                          required:
                          - claimName
                          type: object
                        projected:
                          description: Several sources in one directory.
                          nullable: true
                          properties:
                            defaultMode:
                              type: integer
                              format: int32
                              minimum: -2147483648
                              maximum: 2147483647
                            sources:
                              type: array
                              items:
                                type: object
                                properties:
                                  clusterTrustBundle:
                                    type: object
                                    properties:
                                      labelSelector:
                                        type: object
                                        properties:
                                          matchExpressions:
                                            type: array
                                            items:
                                              type: object
                                              properties:
                                                key:
                                                  type: string
                                                operator:
                                                  type: string
                                                values:
                                                  type: array
                                                  items:
                                                    type: string
                                              required:
                                              - key
                                              - operator
                                          matchLabels:
                                            additionalProperties:
                                              type: string
                                            type: object
                                      name:
                                        type: string
                                      optional:
                                        type: boolean
                                      path:
                                        type: string
                                      signerName:
                                        type: string
                                    required:
                                    - path
                                  configMap:
                                    type: object
                                    properties:
                                      items:
                                        type: array
                                        items:
                                          type: object
                                          properties:
                                            key:
                                              type: string
                                            mode:
                                              type: integer
                                              format: int32
                                              minimum: -2147483648
                                              maximum: 2147483647
                                            path:
                                              type: string
                                          required:
                                          - key
                                          - path
                                      name:
                                        type: string
                                      optional:
                                        type: boolean
                                    required:
                                    - name
                                  downwardAPI:
                                    type: object
                                    properties:
                                      items:
                                        type: array
                                        items:
                                          type: object
                                          properties:
                                            fieldRef:
                                              type: object
                                              properties:
                                                apiVersion:
                                                  type: string
                                                fieldPath:
                                                  type: string
                                              required:
                                              - fieldPath
                                            mode:
                                              type: integer
                                              format: int32
                                              minimum: -2147483648
                                              maximum: 2147483647
                                            path:
                                              type: string
                                            resourceFieldRef:
                                              type: object
                                              properties:
                                                containerName:
                                                  type: string
                                                divisor:
                                                  x-kubernetes-int-or-string: true
                                                  nullable: true
                                                resource:
                                                  type: string
                                              required:
                                              - resource
                                          required:
                                          - path
                                  secret:
                                    type: object
                                    properties:
                                      items:
                                        type: array
                                        items:
                                          type: object
                                          properties:
                                            key:
                                              type: string
                                            mode:
                                              type: integer
                                              format: int32
                                              minimum: -2147483648
                                              maximum: 2147483647
                                            path:
                                              type: string
                                          required:
                                          - key
                                          - path
                                      name:
                                        type: string
                                      optional:
                                        type: boolean
                                    required:
                                    - name
                                  serviceAccountToken:
                                    type: object
                                    properties:
                                      audience:
                                        type: string
                                      expirationSeconds:
                                        type: integer
                                        format: int64
                                      path:
                                        type: string
                                    required:
                                    - path
                          type: object
                        secret:
                          description: A Secret.
                          nullable: true
                          properties:
                            defaultMode:
                              type: integer
                              format: int32
                              minimum: -2147483648
                              maximum: 2147483647
                            items:
                              type: array
                              items:
                                type: object
                                properties:
                                  key:
                                    type: string
                                  mode:
                                    type: integer
                                    format: int32
                                    minimum: -2147483648
                                    maximum: 2147483647
                                  path:
                                    type: string
                                required:
                                - key
                                - path
                            optional:
                              type: boolean
                            secretName:
                              type: string
                          type: object
                      required:
                      - name
                      type: object
                      x-kubernetes-validations:
                      - message: set exactly one of configMap, csi, downwardAPI, emptyDir, persistentVolumeClaim, projected and secret
                        rule: "[has(self.configMap), has(self.csi), has(self.downwardAPI), has(self.emptyDir), has(self.persistentVolumeClaim), has(self.projected), has(self.secret)].exists_one(source, source)"
                    maxItems: 16
                    type: array
                type: object
              rebalancing:
                description: Moves partitions between groups to even out disk and CPU use. Disabled when absent.
                nullable: true
                properties:
                  cooldownSeconds:
                    default: 600
                    description: Pause after any move, and the time over which CPU use is averaged.
                    format: int32
                    maximum: 86400.0
                    minimum: 60.0
                    type: integer
                  thresholdPercent:
                    default: 20
                    description: How far a group's stored bytes or CPU use may exceed the average, in percent.
                    format: int32
                    maximum: 400.0
                    minimum: 5.0
                    type: integer
                  window:
                    description: When moves may start. At any time if absent.
                    nullable: true
                    properties:
                      days:
                        description: The days on which the window opens. Every day if empty.
                        items:
                          description: A day of the week.
                          enum:
                          - Monday
                          - Tuesday
                          - Wednesday
                          - Thursday
                          - Friday
                          - Saturday
                          - Sunday
                          type: string
                        maxItems: 7
                        type: array
                      end:
                        description: End as `HH:MM` in UTC. If it is not after `start`, it is on the next day.
                        maxLength: 5
                        pattern: ^([01][0-9]|2[0-3]):[0-5][0-9]$
                        type: string
                      start:
                        description: Start as `HH:MM` in UTC.
                        maxLength: 5
                        pattern: ^([01][0-9]|2[0-3]):[0-5][0-9]$
                        type: string
                    required:
                    - end
                    - start
                    type: object
                type: object
              receipts:
                default:
                  retention: 24h
                description: "Receipts: the stored mutation results that make retries idempotent."
                properties:
                  retention:
                    default: 24h
                    description: How long a mutation's result is kept under its idempotency key, such as 24h or 1h30m.
                    maxLength: 16
                    pattern: ^([0-9]+[hms])+$
                    type: string
                type: object
              replicas:
                default: 3
                description: "Number of voting replicas in each group: 1, 3, 5 or 7."
                format: int32
                maximum: 7.0
                minimum: 1.0
                type: integer
                x-kubernetes-validations:
                - message: replicas must be 1, 3, 5 or 7, because an even count adds no fault tolerance
                  rule: self in [1, 3, 5, 7]
              resources:
                default: {}
                description: Resources of the database container. The memory request and limit default to 512Mi.
                properties:
                  limits:
                    additionalProperties:
                      maxLength: 32
                      pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([numkMGTPE]|[KMGTPE]i|[eE][-+]?[0-9]+)?$
                      x-kubernetes-preserve-unknown-fields: true
                    description: Resource limits, as in a Pod. The database sizes its caches from its `memory`.
                    type: object
                  requests:
                    additionalProperties:
                      maxLength: 32
                      pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([numkMGTPE]|[KMGTPE]i|[eE][-+]?[0-9]+)?$
                      x-kubernetes-preserve-unknown-fields: true
                    description: Resource requests, as in a Pod.
                    type: object
                type: object
              restore:
                description: Creates the cluster from a backup. It never affects a group that already has data.
                nullable: true
                properties:
                  acceptMovedSource:
                    description: |-
                      Lets `ForcePromote` proceed although the source has moved its backups elsewhere, or switched
                      them off. Its writes since then are lost, and the promotion does not stop it.
                    type: boolean
                  clusterId:
                    description: "`status.clusterId` of the source. Required if the location holds several clusters."
                    maxLength: 64
                    minLength: 1
                    nullable: true
                    type: string
                  encryption:
                    description: The keys of the backup, if it is encrypted.
                    nullable: true
                    properties:
                      secretName:
                        description: |-
                          A Secret whose entry `keys` has one 256-bit key per line, in base64 or hex. The first key
                          encrypts, and all decrypt. The operator never creates or changes it, so keep a copy elsewhere.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: "must be a valid object name: lowercase letters, digits, '-' and '.'"
                          rule: self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                    required:
                    - secretName
                    type: object
                  keptSnapshot:
                    description: |-
                      Restores the kept snapshot with this name: a date such as 2026-03-01, or the name of a
                      FlowerBackup with `keepFor`. It replaces `time` and `revision`.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  revision:
                    description: Restores the last state at or before this revision. Requires a single group.
                    format: int64
                    minimum: 0.0
                    nullable: true
                    type: integer
                  standby:
                    description: The wanted state of a standby.
                    enum:
                    - Follow
                    - Promote
                    - ForcePromote
                    nullable: true
                    type: string
                  store:
                    description: Where the backup is. Only a standby's promotion writes to it.
                    properties:
                      claimName:
                        description: For a `file://` URL, a claim that all pods can mount.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: "must be a valid object name: lowercase letters, digits, '-' and '.'"
                          rule: self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                      endpoint:
                        description: |-
                          URL that replaces the provider's public endpoint. For S3, a host that starts with
                          `{bucket}.` selects virtual-hosted addressing.
                        maxLength: 1024
                        nullable: true
                        type: string
                      region:
                        description: S3 region; us-east-1 when absent.
                        maxLength: 64
                        nullable: true
                        type: string
                      secretName:
                        description: A Secret with the credentials for the store.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: "must be a valid object name: lowercase letters, digits, '-' and '.'"
                          rule: self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                      url:
                        description: |-
                          `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX`, or `file:///PATH`
                          within `claimName`.
                        maxLength: 1024
                        minLength: 1
                        type: string
                      workloadIdentity:
                        default: false
                        description: Allows credentials from the pod's environment and the cloud's metadata service.
                        type: boolean
                    required:
                    - url
                    type: object
                  time:
                    description: Restores the last state at or before this RFC 3339 time, instead of the latest.
                    maxLength: 64
                    nullable: true
                    type: string
                required:
                - store
                type: object
                x-kubernetes-validations:
                - message: set at most one of restore.time and restore.revision
                  rule: "!(has(self.time) && has(self.revision))"
              rollout:
                description: Rollouts that are checked and rolled back. Disabled when absent.
                nullable: true
                properties:
                  app:
                    description: |-
                      Tries a new bundle in some partitions first, and returns them to the previous one if their
                      error rate rises.
                    nullable: true
                    properties:
                      durationSeconds:
                        default: 300
                        description: How long they must run the bundle, from 120 to 604800.
                        format: int32
                        maximum: 604800.0
                        minimum: 120.0
                        type: integer
                      maxErrorIncreasePercent:
                        default: 5
                        description: The percentage points by which a canary's error rate may rise.
                        format: int32
                        maximum: 100.0
                        minimum: 0.0
                        type: integer
                      minCallsPerMinute:
                        default: 10
                        description: The calls that the canaries together must have had in the last minute for the bundle to pass.
                        format: int32
                        minimum: 0.0
                        type: integer
                        maximum: 2147483647
                      partitions:
                        description: "The canaries: 1 to 32 named partitions."
                        items:
                          maxLength: 63
                          pattern: ^[a-z0-9][-_a-z0-9]*$
                          type: string
                        maxItems: 32
                        minItems: 1
                        type: array
                        x-kubernetes-list-type: set
                    required:
                    - partitions
                    type: object
                  image:
                    description: |-
                      Tries a new image on one group first, checks each member, and returns to the previous image
                      if a check fails.
                    nullable: true
                    properties:
                      timeoutSeconds:
                        default: 600
                        description: Time that a member gets to start and catch up, or to serve as leader, from 60 to 86400.
                        format: int32
                        maximum: 86400.0
                        minimum: 60.0
                        type: integer
                    type: object
                type: object
              service:
                default:
                  type: ClusterIP
                description: The client Service.
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Service annotations.
                    type: object
                  type:
                    default: ClusterIP
                    description: Service type.
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
              snapshot:
                default:
                  afterLogBytes: 16Mi
                  catchUp:
                    enabled: true
                    lagEntries: 10000
                    lagBytes: 32Mi
                description: Raft log compaction and snapshot transfers.
                properties:
                  afterLogBytes:
                    default: 16Mi
                    description: The log is compacted after it grows by this many bytes.
                    maxLength: 32
                    pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([numkMGTPE]|[KMGTPE]i|[eE][-+]?[0-9]+)?$
                    x-kubernetes-int-or-string: true
                  bandwidth:
                    description: |-
                      Limit on snapshot transfers per second, from 1Mi to 100Gi; 256Mi when absent. Changing it
                      restarts no pod.
                    maxLength: 32
                    nullable: true
                    pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([numkMGTPE]|[KMGTPE]i|[eE][-+]?[0-9]+)?$
                    x-kubernetes-int-or-string: true
                  catchUp:
                    default:
                      enabled: true
                      lagEntries: 10000
                      lagBytes: 32Mi
                    description: Automatic snapshot catch-up.
                    properties:
                      enabled:
                        default: true
                        description: |-
                          Sends a snapshot to a follower beyond either threshold, if that is clearly faster than a replay.
                          With the default thresholds, also below them, if it is twice as fast and saves five seconds.
                        type: boolean
                      lagBytes:
                        default: 32Mi
                        description: Lag threshold in estimated log bytes.
                        maxLength: 32
                        pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([numkMGTPE]|[KMGTPE]i|[eE][-+]?[0-9]+)?$
                        x-kubernetes-int-or-string: true
                      lagEntries:
                        default: 10000
                        description: Lag threshold in log entries.
                        format: int64
                        minimum: 1.0
                        type: integer
                    type: object
                type: object
              storage:
                default:
                  size: 10Gi
                  compaction:
                    enabled: true
                    ratio: 4.0
                    minFileSize: 64Mi
                description: Persistent volume of each replica.
                properties:
                  autoGrow:
                    description: Expands claims before they fill up, and for a snapshot or restore that does not fit. Disabled when absent.
                    nullable: true
                    properties:
                      maxSize:
                        description: Claims are not expanded automatically beyond this size.
                        maxLength: 32
                        pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([numkMGTPE]|[KMGTPE]i|[eE][-+]?[0-9]+)?$
                        x-kubernetes-int-or-string: true
                      withinDays:
                        default: 7
                        description: A volume that is more than half used grows if it is forecast to fill within this many days.
                        format: int32
                        maximum: 3650.0
                        minimum: 1.0
                        type: integer
                    required:
                    - maxSize
                    type: object
                  checksums:
                    description: |-
                      Has no effect, because every state file gets page checksums when it is opened. Changing it
                      restarts the pods.
                    nullable: true
                    type: boolean
                  compaction:
                    default:
                      enabled: true
                      ratio: 4.0
                      minFileSize: 64Mi
                    description: Automatic compaction of the state file.
                    properties:
                      enabled:
                        default: true
                        description: Compacts by rolling restart. Has no effect with one replica.
                        type: boolean
                      minFileSize:
                        default: 64Mi
                        description: Smaller files are not compacted automatically.
                        maxLength: 32
                        pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([numkMGTPE]|[KMGTPE]i|[eE][-+]?[0-9]+)?$
                        x-kubernetes-int-or-string: true
                      ratio:
                        default: 4.0
                        description: A file is compacted when it exceeds its stored bytes by this factor.
                        format: double
                        minimum: 1.0
                        type: number
                    type: object
                  format:
                    description: The encoding of records in a node's state file.
                    enum:
                    - Plain
                    - Dense
                    nullable: true
                    type: string
                  size:
                    default: 10Gi
                    description: |-
                      Size of each volume, from 128Mi to 1Pi. Raising it expands the claims where possible; other
                      changes replace the members one at a time.
                    maxLength: 32
                    pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([numkMGTPE]|[KMGTPE]i|[eE][-+]?[0-9]+)?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: storage.size must be between 128Mi and 1Pi; for mebibytes write Mi, as in 500Mi (500m is half a byte)
                      rule: "(self == string(self) ? quantity(self) : quantity('0').add(int(self))).compareTo(quantity('128Mi')) >= 0 && (self == string(self) ? quantity(self) : quantity('0').add(int(self))).compareTo(quantity('1Pi')) <= 0"
                  storageClassName:
                    description: |-
                      StorageClass; the cluster's default when absent. Naming another one replaces the members
                      one at a time.
                    maxLength: 253
                    nullable: true
                    type: string
                type: object
              tls:
                description: |-
                  Requires TLS on all ports. When absent, the members and the operator use TLS, and the client
                  port takes plaintext too.
                nullable: true
                properties:
                  allowPlaintextClients:
                    default: false
                    description: Also accepts plaintext on the client port, and on the admin port from loopback.
                    type: boolean
                  caOverlap:
                    default: 720h
                    description: Time that clients get to trust a new generated CA before it is used, up to 8760h.
                    maxLength: 16
                    pattern: ^([0-9]+[hms])+$
                    type: string
                  duration:
                    description: |-
                      Lifetime of the generated certificate, from 1h to the default of 26280h (three years). It is
                      renewed after two thirds.
                    maxLength: 16
                    nullable: true
                    pattern: ^([0-9]+[hms])+$
                    type: string
                  extraNames:
                    description: Additional DNS names or IP addresses for the generated certificate.
                    items:
                      type: string
                    maxItems: 32
                    type: array
                  secretName:
                    description: |-
                      A Secret with `tls.crt`, `tls.key` and `ca.crt`, such as cert-manager writes. If absent,
                      the operator creates and rotates a CA.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: "must be a valid object name: lowercase letters, digits, '-' and '.'"
                      rule: self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                type: object
              volumeClaims:
                default:
                  whenDeleted: Retain
                description: Retention of volume claims.
                properties:
                  whenDeleted:
                    default: Retain
                    description: |-
                      Whether the claims and the generated Secret are kept or deleted when the FlowerCluster is
                      deleted. It also applies to the claims of a removed group.
                    enum:
                    - Retain
                    - Delete
                    type: string
                type: object
            type: object
            x-kubernetes-validations:
            - message: restore cannot be added to an existing cluster; create a new FlowerCluster
              rule: "!has(self.restore) || has(oldSelf.restore)"
            - message: set only one of tls and disableTls
              rule: "!(has(self.tls) && has(self.disableTls) && self.disableTls)"
            - message: set only one of restore and backup.autoRestore
              rule: "!(has(self.restore) && has(self.backup) && has(self.backup.autoRestore) && self.backup.autoRestore)"
          status:
            description: Observed state of the cluster.
            properties:
              app:
                description: Hashes of the active and the desired bundle.
                nullable: true
                properties:
                  hash:
                    description: SHA-256 of the active bundle.
                    nullable: true
                    type: string
                  previousHashes:
                    description: Up to five bundles that were active before, the latest last. Returning to one needs no canary.
                    items:
                      type: string
                    type: array
                  retainedSources:
                    description: Sources that have left `spec.app.envFrom`, and stay mounted while an active bundle needs them.
                    items:
                      type: string
                    type: array
                  wantedHash:
                    description: Hash of the bundle in the ConfigMap.
                    nullable: true
                    type: string
                type: object
              appGrowth:
                description: The predicted growth of the stored data, until a new bundle is deployed.
                nullable: true
                properties:
                  accepted:
                    default: false
                    description: The volumes have room, or `spec.app.ignoreDiskSpace` is set.
                    type: boolean
                  at:
                    description: Time of the prediction.
                    format: date-time
                    type: string
                  groups:
                    description: The groups that grow.
                    items:
                      description: What a deployment adds to one group.
                      properties:
                        denseBytes:
                          description: Their size in a dense state file.
                          format: int64
                          type: integer
                        group:
                          description: Group number.
                          format: int32
                          type: integer
                          minimum: -2147483648
                          maximum: 2147483647
                        storedBytes:
                          description: Bytes of the new keys and values.
                          format: int64
                          type: integer
                      required:
                      - denseBytes
                      - group
                      - storedBytes
                      type: object
                    type: array
                  hash:
                    description: SHA-256 of the bundle.
                    type: string
                required:
                - at
                - hash
                type: object
              appRollout:
                description: The application rollout under `spec.rollout.app`, until it completes.
                nullable: true
                properties:
                  failure:
                    description: Why the bundle was rolled back.
                    nullable: true
                    type: string
                  hash:
                    description: SHA-256 of the bundle.
                    type: string
                  partitions:
                    description: The canaries.
                    items:
                      description: One canary.
                      properties:
                        baselineActionErrorsPerThousand:
                          description: The same for its actions and endpoints alone.
                          format: int32
                          nullable: true
                          type: integer
                          minimum: -2147483648
                          maximum: 2147483647
                        baselineErrorsPerThousand:
                          description: Its errors per 1,000 calls in the minute before it got the bundle.
                          format: int32
                          type: integer
                          minimum: -2147483648
                          maximum: 2147483647
                        name:
                          description: The partition.
                          type: string
                      required:
                      - baselineErrorsPerThousand
                      - name
                      type: object
                    type: array
                  phase:
                    description: Its stage.
                    enum:
                    - Canary
                    - Passed
                    - RolledBack
                    - Stopped
                    type: string
                  since:
                    description: Since when all canaries have run the bundle, or when they stopped.
                    format: date-time
                    nullable: true
                    type: string
                required:
                - hash
                - phase
                type: object
              backup:
                description: The times to which all groups can be restored.
                nullable: true
                properties:
                  earlierWindows:
                    description: Up to 15 windows before this one, oldest first. The times between them cannot be restored.
                    items:
                      description: A range of times that can be restored.
                      properties:
                        from:
                          description: Earliest time.
                          type: string
                        to:
                          description: Latest time.
                          type: string
                      required:
                      - from
                      - to
                      type: object
                    type: array
                  encryption:
                    description: The encryption keys of all groups.
                    nullable: true
                    properties:
                      blocked:
                        description: Whether uploads have stopped for lack of a key.
                        type: boolean
                      keys:
                        description: The keys that the leaders have read from the Secret, in its order. The first one encrypts.
                        items:
                          type: string
                        type: array
                      missingKeys:
                        description: The needed keys that are not in the Secret.
                        items:
                          type: string
                        type: array
                      neededKeys:
                        description: |-
                          The keys that restores need, and `plaintext` while a part of the archive is not encrypted.
                          Absent until that is known.
                        items:
                          type: string
                        type: array
                    type: object
                  recoverableFrom:
                    description: Earliest time.
                    type: string
                  recoverableTo:
                    description: Latest time, updated about once a minute.
                    type: string
                required:
                - recoverableFrom
                - recoverableTo
                type: object
              clusterId:
                description: Unique ID of the database, generated at bootstrap or fork and stored on every volume.
                nullable: true
                type: string
              conditions:
                description: |-
                  Ready, Accepted, Available, Progressing, Degraded, QuorumAtRisk, StorageAtRisk,
                  StaleSpec, AppDeployed, Archiving, BackupVerified, SnapshotsKept, BackupCopied,
                  ReferencesResolved, CertificateValid,
                  VolumesExpandable, MemoryAtRisk, BackupsSuspended, DeletionProtected, RouteAccepted,
                  SidecarsHealthy, FileStoreReady, Following, BackupsAtRisk, ScalingLimited, Reconciling, Stalled.
                items:
                  description: Condition contains details for one aspect of the current state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              daysUntilFull:
                description: Forecast days until the first volume is full, as a decimal number. Absent if none is filling.
                nullable: true
                type: string
              exposed:
                description: The routes of `spec.expose` that may exist.
                items:
                  description: A kind of route.
                  enum:
                  - Ingress
                  - HTTPRoute
                  - LoadBalancer
                  type: string
                type: array
              footprint:
                description: Memory and disk usage, rounded to 5% and updated at most once a minute.
                nullable: true
                properties:
                  at:
                    description: Time of the measurement.
                    format: date-time
                    type: string
                  fileBytes:
                    description: Disk space of the files of all replicas.
                    format: int64
                    type: integer
                  filePercentOfStored:
                    description: Disk space of the largest replica as a percentage of its stored bytes.
                    format: int64
                    nullable: true
                    type: integer
                  residentBytes:
                    description: Total resident memory of all replicas.
                    format: int64
                    nullable: true
                    type: integer
                  residentPercentOfStored:
                    description: Resident memory of the largest replica as a percentage of its stored bytes.
                    format: int64
                    nullable: true
                    type: integer
                  storedBytes:
                    description: Key and value bytes on the largest replica, summed over the groups.
                    format: int64
                    type: integer
                  summary:
                    description: Short summary of resident and stored bytes.
                    type: string
                required:
                - at
                - fileBytes
                - storedBytes
                - summary
                type: object
              groupCount:
                default: 0
                description: Number of Raft groups.
                format: int32
                type: integer
                minimum: -2147483648
                maximum: 2147483647
              groups:
                description: Status of each Raft group.
                items:
                  description: A Raft group.
                  properties:
                    backup:
                      description: The state of this group's backups.
                      nullable: true
                      properties:
                        copy:
                          description: The copy in the second store.
                          nullable: true
                          properties:
                            error:
                              description: Why copying is failing.
                              nullable: true
                              type: string
                            lagSeconds:
                              description: Age of the oldest write that only the first store has, rounded down to whole minutes.
                              format: int64
                              minimum: 0.0
                              type: integer
                            pendingSnapshots:
                              description: Snapshots that are still to be copied.
                              format: int64
                              minimum: 0.0
                              type: integer
                            restorable:
                              description: Whether a restore from the copy is possible.
                              type: boolean
                          required:
                          - lagSeconds
                          - pendingSnapshots
                          - restorable
                          type: object
                        drillError:
                          description: Why that drill failed.
                          nullable: true
                          type: string
                        earlierWindows:
                          description: Up to 15 windows before that one, oldest first. The times between them cannot be restored.
                          items:
                            description: A range of times that can be restored.
                            properties:
                              from:
                                description: Earliest time.
                                type: string
                              to:
                                description: Latest time.
                                type: string
                            required:
                            - from
                            - to
                            type: object
                          type: array
                        encryption:
                          description: Its encryption keys.
                          nullable: true
                          properties:
                            blocked:
                              description: Whether uploads have stopped for lack of a key.
                              type: boolean
                            keys:
                              description: The keys that the leaders have read from the Secret, in its order. The first one encrypts.
                              items:
                                type: string
                              type: array
                            missingKeys:
                              description: The needed keys that are not in the Secret.
                              items:
                                type: string
                              type: array
                            neededKeys:
                              description: |-
                                The keys that restores need, and `plaintext` while a part of the archive is not encrypted.
                                Absent until that is known.
                              items:
                                type: string
                              type: array
                          type: object
                        error:
                          description: Why archiving is failing.
                          nullable: true
                          type: string
                        kept:
                          description: In group 0, the kept snapshots of all groups.
                          nullable: true
                          properties:
                            count:
                              description: Their number.
                              format: int64
                              minimum: 0.0
                              type: integer
                            error:
                              description: Why one is damaged, or could not be made or deleted.
                              nullable: true
                              type: string
                            newest:
                              description: Time of the newest.
                              nullable: true
                              type: string
                            oldest:
                              description: Time of the oldest.
                              nullable: true
                              type: string
                          required:
                          - count
                          type: object
                        lastDrillAt:
                          description: Time of the latest restore drill.
                          nullable: true
                          type: string
                        lastSnapshotAt:
                          description: Time of the newest snapshot.
                          nullable: true
                          type: string
                        recoverableFrom:
                          description: Start of the latest recoverable window.
                          nullable: true
                          type: string
                        recoverableTo:
                          description: Latest time that can be restored, updated about once a minute.
                          nullable: true
                          type: string
                      type: object
                    bootstrapped:
                      default: false
                      description: Whether the group has existed. If so, it is never bootstrapped again.
                      type: boolean
                    deployingPartitions:
                      description: Partitions that are still switching to the current application.
                      format: int32
                      type: integer
                      minimum: -2147483648
                      maximum: 2147483647
                    failedPartitions:
                      description: Partitions that rejected the current application and keep their previous version.
                      format: int32
                      type: integer
                      minimum: -2147483648
                      maximum: 2147483647
                    firstMember:
                      description: The member that the group was bootstrapped from, saved before the call.
                      nullable: true
                      pattern: ^[0-9a-f]{16}$
                      type: string
                    fork:
                      description: The fork requested with the `flowerdb.dev/fork` annotation.
                      nullable: true
                      properties:
                        completed:
                          default: false
                          description: Whether the new cluster has had a leader.
                          type: boolean
                        member:
                          description: Member whose copy becomes the new cluster.
                          pattern: ^[0-9a-f]{16}$
                          type: string
                        ordinal:
                          description: Ordinal of the pod whose copy becomes the new cluster.
                          format: int32
                          minimum: 0.0
                          type: integer
                          maximum: 2147483647
                        source:
                          description: ID of the cluster that the volumes were copied from.
                          nullable: true
                          type: string
                        target:
                          description: "`NAMESPACE/NAME` of the FlowerCluster that requested the fork."
                          type: string
                      required:
                      - member
                      - ordinal
                      - target
                      type: object
                    formed:
                      default: false
                      description: Whether all initial replicas have joined, so that mutations are accepted.
                      type: boolean
                    givenUpClaims:
                      description: UIDs of the claims excluded by the last recovery. Each is replaced with an empty one.
                      items:
                        type: string
                      type: array
                    group:
                      description: Group number.
                      format: int32
                      type: integer
                      minimum: -2147483648
                      maximum: 2147483647
                    lastRebuild:
                      description: The last rebuild of a member.
                      nullable: true
                      properties:
                        at:
                          description: When it became a voter.
                          format: date-time
                          type: string
                        seconds:
                          description: The time from the loss of its predecessor until then.
                          format: int64
                          type: integer
                        storedBytes:
                          description: The group's keys and values at that time.
                          format: int64
                          type: integer
                      required:
                      - at
                      - seconds
                      - storedBytes
                      type: object
                    leader:
                      description: Name of the leader's pod.
                      nullable: true
                      type: string
                    lostMember:
                      description: A voter that is down, until it returns or has been rebuilt.
                      nullable: true
                      properties:
                        member:
                          description: Its member ID.
                          pattern: ^[0-9a-f]{16}$
                          type: string
                        pod:
                          description: Its pod.
                          type: string
                        since:
                          description: When the operator first missed it.
                          format: date-time
                          type: string
                      required:
                      - member
                      - pod
                      - since
                      type: object
                    members:
                      description: Pods and members.
                      items:
                        description: A pod and the member that it runs.
                        properties:
                          caughtUp:
                            description: Whether the member is reachable and within 1,024 entries of the commit index.
                            type: boolean
                          lastOomKill:
                            description: Time of the last observed OOM kill of this pod, in RFC 3339 format.
                            nullable: true
                            type: string
                          member:
                            description: Member ID. A new data directory gets a new ID.
                            nullable: true
                            pattern: ^[0-9a-f]{16}$
                            type: string
                          pod:
                            description: The pod.
                            type: string
                          role:
                            description: Leader, Follower, Learner or None.
                            type: string
                          state:
                            description: Lifecycle state of the member.
                            enum:
                            - Pending
                            - Unreachable
                            - Uninitialized
                            - Joining
                            - Member
                            - Removed
                            - Broken
                            type: string
                          version:
                            description: Flower version that the pod reported last.
                            nullable: true
                            type: string
                        required:
                        - caughtUp
                        - pod
                        - role
                        - state
                        type: object
                      type: array
                    partitions:
                      description: Number of named partitions.
                      format: int32
                      type: integer
                      minimum: -2147483648
                      maximum: 2147483647
                    plan:
                      description: The next step or hold of this group. Absent in a cluster of one group.
                      nullable: true
                      properties:
                        hold:
                          description: Reason the operator is waiting, if it is.
                          nullable: true
                          type: string
                        message:
                          description: Human-readable explanation of the hold.
                          nullable: true
                          type: string
                        step:
                          description: The next step; absent when there is none.
                          nullable: true
                          type: string
                      type: object
                    recoveries:
                      description: Number of recoveries with `flower recover`.
                      format: int32
                      type: integer
                      minimum: -2147483648
                      maximum: 2147483647
                    registered:
                      description: Whether group 0 routes requests to this group. Absent in a cluster of one group.
                      type: boolean
                    term:
                      description: Current Raft term.
                      format: int64
                      nullable: true
                      type: integer
                    voters:
                      default: 0
                      description: Number of voters.
                      format: int32
                      type: integer
                      minimum: -2147483648
                      maximum: 2147483647
                  required:
                  - group
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - group
                x-kubernetes-list-type: map
              image:
                description: Last image that was rolled out. Used when `spec.image` is absent.
                nullable: true
                type: string
              leaders:
                description: Names of the leaders' pods, separated by commas.
                nullable: true
                type: string
              maintenance:
                description: The restarts under `spec.maintenance`, until they are complete.
                nullable: true
                properties:
                  approved:
                    default: false
                    description: Whether the change has been approved.
                    type: boolean
                  id:
                    description: Identifies this change in an approval. A further change gets another id.
                    type: string
                  restarts:
                    description: The pods that have yet to restart, by reason.
                    items:
                      type: string
                    type: array
                  since:
                    description: When the change was first seen.
                    format: date-time
                    type: string
                  windowEnd:
                    description: Its end.
                    format: date-time
                    nullable: true
                    type: string
                  windowStart:
                    description: The start of the current or next window.
                    format: date-time
                    nullable: true
                    type: string
                required:
                - id
                - since
                type: object
              observedGeneration:
                description: Generation that this status describes.
                format: int64
                nullable: true
                type: integer
              oomKills:
                description: Number of OOM kills of database containers that the operator has observed.
                format: int32
                type: integer
                minimum: -2147483648
                maximum: 2147483647
              plan:
                description: The operator's next step, or the reason it is waiting.
                nullable: true
                properties:
                  hold:
                    description: Reason the operator is waiting, if it is.
                    nullable: true
                    type: string
                  message:
                    description: Human-readable explanation of the hold.
                    nullable: true
                    type: string
                  step:
                    description: The next step; absent when there is none.
                    nullable: true
                    type: string
                type: object
              readyReplicas:
                default: 0
                description: Number of ready pods.
                format: int32
                type: integer
                minimum: -2147483648
                maximum: 2147483647
              recommendedMemory:
                description: Memory limit for the highest load that the members have measured.
                nullable: true
                type: string
              replicas:
                default: 0
                description: Number of pods in all groups.
                format: int32
                type: integer
                minimum: -2147483648
                maximum: 2147483647
              replicasPerGroup:
                default: 0
                description: Number of pods in the group that is furthest from `spec.replicas`, for the scale subresource.
                format: int32
                type: integer
                minimum: -2147483648
                maximum: 2147483647
              restore:
                description: The source, time and revision that were restored, and warnings about other archives.
                nullable: true
                properties:
                  groups:
                    description: The state that each group reached.
                    items:
                      description: The state that one group was restored to.
                      properties:
                        group:
                          description: Group number.
                          format: int32
                          minimum: 0.0
                          type: integer
                          maximum: 2147483647
                        revision:
                          description: The last restored revision of the source.
                          format: int64
                          minimum: 0.0
                          type: integer
                        time:
                          description: Commit time of the last restored revision.
                          type: string
                      required:
                      - group
                      - revision
                      - time
                      type: object
                    type: array
                  source:
                    description: ID of the source cluster. Absent if the cluster started empty.
                    nullable: true
                    type: string
                  warnings:
                    description: Reasons to suspect that the cluster started with other data than was intended.
                    items:
                      type: string
                    type: array
                type: object
              restoreRequest:
                description: The archive and target that `spec.restore` named when the restore began.
                nullable: true
                type: string
              restoredGroups:
                description: Number of groups that come from a backup. Groups added later start empty.
                format: int32
                type: integer
                minimum: -2147483648
                maximum: 2147483647
              rollout:
                description: The image rollout under `spec.rollout.image`, until it completes.
                nullable: true
                properties:
                  backup:
                    description: The name of the snapshots that were requested first.
                    nullable: true
                    type: string
                  canaryGroup:
                    description: The group that gets the image first.
                    format: int32
                    type: integer
                    minimum: -2147483648
                    maximum: 2147483647
                  failure:
                    description: Why the rollout failed.
                    nullable: true
                    type: string
                  image:
                    description: The new image.
                    type: string
                  irreversible:
                    description: Whether it repairs an earlier rollout, so that returning to the previous image is unsafe.
                    type: boolean
                  leaderSince:
                    description: When that term was first seen.
                    format: date-time
                    nullable: true
                    type: string
                  leaderTerm:
                    description: The term in which the canary group has a leader on the new image.
                    format: int64
                    nullable: true
                    type: integer
                  phase:
                    description: Its stage.
                    enum:
                    - Backup
                    - Canary
                    - Spreading
                    - RolledBack
                    - Halted
                    type: string
                  previousFeatureLevel:
                    description: The highest feature level that the previous image supports.
                    format: int32
                    type: integer
                    minimum: -2147483648
                    maximum: 2147483647
                  previousImage:
                    description: The last image that all members ran.
                    type: string
                  verified:
                    description: The pods whose state matched that of another member.
                    items:
                      type: string
                    type: array
                  waitingSince:
                    description: When the timeout of the current check began.
                    format: date-time
                    nullable: true
                    type: string
                required:
                - canaryGroup
                - image
                - phase
                - previousFeatureLevel
                - previousImage
                type: object
              scaling:
                description: The decisions of `spec.autoscaling`, and the removal of groups.
                properties:
                  blocked:
                    description: Why the partitions of the surplus groups cannot be moved to the others.
                    nullable: true
                    type: string
                  groups:
                    description: The number of groups that autoscaling has chosen. It replaces `spec.groups`.
                    format: int32
                    maximum: 64.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                  memory:
                    description: The memory limit that autoscaling has chosen. It replaces that of `spec.resources`.
                    nullable: true
                    type: string
                  memorySince:
                    description: When it chose that limit.
                    format: date-time
                    nullable: true
                    type: string
                  removedGroups:
                    description: Groups that have left the cluster, until their objects are deleted.
                    items:
                      format: int32
                      type: integer
                      minimum: -2147483648
                      maximum: 2147483647
                    type: array
                  specMemory:
                    description: The limit in `spec.resources`, up to `max`, by which the operator notices that it is raised.
                    nullable: true
                    type: string
                type: object
              selector:
                description: Selector of the pods, for the scale subresource.
                nullable: true
                type: string
              snapshot:
                description: The snapshot transfer in progress.
                nullable: true
                properties:
                  percent:
                    description: Percentage sent, in steps of 5.
                    format: int32
                    type: integer
                    minimum: -2147483648
                    maximum: 2147483647
                  pod:
                    description: The receiving pod.
                    type: string
                  secondsLeft:
                    description: Estimated time left when `percent` last changed.
                    format: int64
                    nullable: true
                    type: integer
                required:
                - percent
                - pod
                type: object
              standby:
                description: The progress of a standby, and the revisions at which it was promoted.
                nullable: true
                properties:
                  backupStoreError:
                    description: Why the standby cannot list its own backup store.
                    nullable: true
                    type: string
                  groups:
                    description: The groups that have caught up with the archive.
                    items:
                      description: The progress of one group of a standby.
                      properties:
                        group:
                          description: Group number.
                          format: int32
                          minimum: 0.0
                          type: integer
                          maximum: 2147483647
                        lagSeconds:
                          description: The age of `time`. It reaches a minute while the source is idle.
                          format: int64
                          minimum: 0.0
                          nullable: true
                          type: integer
                        revision:
                          description: The last revision of the source that it has.
                          format: int64
                          minimum: 0.0
                          type: integer
                        time:
                          description: It has every write that the source acknowledged before this time.
                          nullable: true
                          type: string
                        verifiedRevision:
                          description: The last revision at which its checksum matched the source's.
                          format: int64
                          minimum: 0.0
                          nullable: true
                          type: integer
                      required:
                      - group
                      - revision
                      type: object
                    type: array
                  newestSource:
                    description: The source, or the latest cluster in its store that was restored in its place.
                    nullable: true
                    type: string
                  observedAt:
                    description: When `groups` was read. It is updated about once a minute.
                    nullable: true
                    type: string
                  phase:
                    default: Following
                    description: Following, Promoting or Promoted.
                    enum:
                    - Following
                    - Promoting
                    - Promoted
                    type: string
                  source:
                    description: ID of the source cluster.
                    nullable: true
                    type: string
                  warnings:
                    description: The consequences of a forced promotion that need attention.
                    items:
                      type: string
                    type: array
                type: object
              storage:
                description: Capacity of the smallest bound volume claim.
                nullable: true
                type: string
              tls:
                description: The TLS stage, CA bundle and certificate expiry.
                nullable: true
                properties:
                  caBundle:
                    description: The CA certificates that clients should trust, in PEM format.
                    type: string
                  expiresAt:
                    description: Expiry of the certificate, in RFC 3339 format.
                    nullable: true
                    type: string
                  mode:
                    description: The stage that all pods have reached.
                    enum:
                    - "Off"
                    - Accept
                    - Dial
                    - Require
                    - RequireAll
                    type: string
                  serverName:
                    description: A name that is valid for every pod.
                    type: string
                required:
                - caBundle
                - mode
                - serverName
                type: object
              tlsWasDisabled:
                description: Whether `spec.disableTls` has ever been applied. Removing it then turns TLS on at once.
                type: boolean
            type: object
            default:
              observedGeneration: -1
        required:
        - spec
        title: FlowerCluster
        type: object
        x-kubernetes-validations:
        - message: "metadata.name may have at most 40 characters: pods and Services are named after it"
          rule: size(self.metadata.name) <= 40
        - message: "metadata.name must be a DNS label that begins with a letter: Services are named after it"
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicasPerGroup
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: flowerbackups.flowerdb.dev
  annotations:
    helm.sh/resource-policy: keep
spec:
  group: flowerdb.dev
  names:
    kind: FlowerBackup
    plural: flowerbackups
    singular: flowerbackup
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterName
      name: Cluster
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.message
      name: Message
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: An on-demand snapshot of a FlowerCluster, written to the store in its spec.backup.
        properties:
          spec:
            description: A request for a snapshot of every group.
            properties:
              clusterName:
                description: A FlowerCluster in the same namespace.
                maxLength: 40
                pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                type: string
                x-kubernetes-validations:
                - message: clusterName cannot change; create another FlowerBackup
                  rule: self == oldSelf
              keepFor:
                description: |-
                  Pins the state of all groups under this object's name, for a period such as 90d or 7y from
                  the time of the backup. It can be added or raised later. Lowering or removing it, or deleting
                  the object, does not end the pin.
                maxLength: 16
                nullable: true
                pattern: ^[1-9][0-9]*[smhdy]$
                type: string
            required:
            - clusterName
            type: object
          status:
            description: Progress and result of a FlowerBackup.
            properties:
              clusterId:
                description: The value for `spec.restore.clusterId`.
                nullable: true
                type: string
              completedAt:
                description: When the backup completed or failed.
                nullable: true
                type: string
              conditions:
                description: Ready once it has completed, Stalled if it has failed, and Reconciling until then.
                items:
                  description: Condition contains details for one aspect of the current state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              groups:
                description: The finished snapshots.
                items:
                  description: One group's snapshot.
                  properties:
                    bytes:
                      description: Compressed size.
                      format: int64
                      minimum: 0.0
                      type: integer
                    group:
                      description: Group number.
                      format: int32
                      minimum: 0.0
                      type: integer
                      maximum: 2147483647
                    revision:
                      description: Its revision.
                      format: int64
                      minimum: 0.0
                      type: integer
                    time:
                      description: When its state was current.
                      type: string
                  required:
                  - bytes
                  - group
                  - revision
                  - time
                  type: object
                type: array
              message:
                description: Progress, or the reason for waiting or failing.
                nullable: true
                type: string
              observedGeneration:
                description: Generation that this status describes.
                format: int64
                nullable: true
                type: integer
              phase:
                default: Pending
                description: Pending, Running, Completed, Failed or Expired.
                enum:
                - Pending
                - Running
                - Completed
                - Failed
                - Expired
                type: string
              pin:
                description: The state that `keepFor` pins.
                nullable: true
                properties:
                  time:
                    description: "Its time: the value for `spec.time` of a FlowerRestore."
                    type: string
                  until:
                    description: When the pin ends, unless it is released. Absent until the state is in the store.
                    nullable: true
                    type: string
                required:
                - time
                type: object
              startedAt:
                description: When the first upload started.
                nullable: true
                type: string
            type: object
            default:
              observedGeneration: -1
        required:
        - spec
        title: FlowerBackup
        type: object
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: flowerpartitions.flowerdb.dev
  annotations:
    helm.sh/resource-policy: keep
spec:
  group: flowerdb.dev
  names:
    kind: FlowerPartition
    plural: flowerpartitions
    singular: flowerpartition
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterName
      name: Cluster
      type: string
    - jsonPath: .status.group
      name: Group
      type: integer
    - jsonPath: .status.size
      name: Size
      type: string
    - jsonPath: .status.state
      name: State
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "One tenant of a FlowerCluster: its partition, group and quota."
        properties:
          spec:
            description: A tenant's partition, with its placement and quota.
            properties:
              clusterName:
                description: A FlowerCluster in the same namespace.
                maxLength: 40
                pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                type: string
                x-kubernetes-validations:
                - message: clusterName cannot change; create another FlowerPartition
                  rule: self == oldSelf
              deletionPolicy:
                default: Retain
                description: Whether deleting this object keeps the partition (`Retain`) or destroys it (`Delete`).
                enum:
                - Retain
                - Delete
                type: string
              deletionProtection:
                description: |-
                  Refuses the deletion of this object. The condition DeletionProtected says whether that is
                  enforced.
                type: boolean
              group:
                description: |-
                  The group that holds the partition. Changing it moves the partition. If absent, the cluster
                  chooses, and rebalancing may move it.
                format: int32
                maximum: 63.0
                minimum: 0.0
                nullable: true
                type: integer
              partitionName:
                description: Name of the partition. Defaults to `metadata.name`. An existing partition is adopted.
                maxLength: 63
                nullable: true
                pattern: ^[a-z0-9][-_a-z0-9]*$
                type: string
              quota:
                default: {}
                description: Limits of the partition. An absent one is unlimited.
                properties:
                  callsPerSecond:
                    description: Calls per second on each node. Mutations count on the leader.
                    format: int64
                    maximum: 9007199254740991.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                  fileBytes:
                    description: The sum of the sizes of its files.
                    maxLength: 32
                    nullable: true
                    pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([numkMGTPE]|[KMGTPE]i|[eE][-+]?[0-9]+)?$
                    x-kubernetes-int-or-string: true
                  storedBytes:
                    description: Stored bytes on one replica.
                    maxLength: 32
                    nullable: true
                    pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([numkMGTPE]|[KMGTPE]i|[eE][-+]?[0-9]+)?$
                    x-kubernetes-int-or-string: true
                  watches:
                    description: Open watches on each node.
                    format: int64
                    maximum: 9007199254740991.0
                    minimum: 0.0
                    nullable: true
                    type: integer
                type: object
            required:
            - clusterName
            type: object
            x-kubernetes-validations:
            - message: partitionName cannot change; create another FlowerPartition
              rule: "has(self.partitionName) ? has(oldSelf.partitionName) && self.partitionName == oldSelf.partitionName : !has(oldSelf.partitionName)"
          status:
            description: Observed state of the partition.
            properties:
              clusterId:
                description: ID of the database in which the partition was last seen.
                nullable: true
                type: string
              conditions:
                description: |-
                  Ready, and Reconciling or Stalled while it is False; DeletionProtected with
                  `spec.deletionProtection`.
                items:
                  description: Condition contains details for one aspect of the current state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              group:
                description: The group that holds the partition.
                format: int32
                minimum: 0.0
                nullable: true
                type: integer
                maximum: 2147483647
              observedGeneration:
                description: Generation that this status describes.
                format: int64
                nullable: true
                type: integer
              size:
                description: "`storedBytes` with a unit."
                nullable: true
                type: string
              state:
                default: Pending
                description: Pending, Active, Moving, Unavailable or Deleting.
                enum:
                - Pending
                - Active
                - Moving
                - Unavailable
                - Deleting
                type: string
              storedBytes:
                description: Stored bytes on one replica, updated when they change by more than 10% and 1 KiB.
                format: int64
                minimum: 0.0
                nullable: true
                type: integer
            type: object
            default:
              observedGeneration: -1
        required:
        - spec
        title: FlowerPartition
        type: object
        x-kubernetes-validations:
        - message: metadata.name is not a valid partition name; use at most 63 characters and no dots, or set spec.partitionName
          rule: has(self.spec.partitionName) || self.metadata.name.matches('^[a-z0-9][-a-z0-9]{0,62}$')
    selectableFields:
    - jsonPath: .spec.clusterName
    - jsonPath: .spec.partitionName
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: flowerrestores.flowerdb.dev
  annotations:
    helm.sh/resource-policy: keep
spec:
  group: flowerdb.dev
  names:
    kind: FlowerRestore
    plural: flowerrestores
    singular: flowerrestore
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterName
      name: Cluster
      type: string
    - jsonPath: .spec.partitionName
      name: Partition
      type: string
    - jsonPath: .spec.time
      name: Time
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.message
      name: Message
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Rolls one partition of a FlowerCluster back to a time, once, and keeps the replaced data for an undo.
        properties:
          spec:
            description: A restore of one partition to a time.
            properties:
              clusterName:
                description: A FlowerCluster in the same namespace, with `spec.backup`.
                maxLength: 40
                pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                type: string
              discardUndo:
                default: false
                description: Deletes the replaced data, which frees its disk space.
                type: boolean
              partitionName:
                description: A named partition of that cluster.
                maxLength: 63
                pattern: ^[a-z0-9][-_a-z0-9]*$
                type: string
              sourceClusterId:
                description: |-
                  The ID of a cluster that this one was restored from, to get a state that it had after the
                  restored point. Earlier states do not need it.
                maxLength: 64
                minLength: 1
                nullable: true
                type: string
              time:
                description: The partition gets its last state at or before this RFC 3339 time.
                format: date-time
                maxLength: 64
                type: string
              undo:
                default: false
                description: Returns to the replaced data, and drops the writes since the restore.
                type: boolean
              withoutTimers:
                default: []
                description: |-
                  Timers and actions whose jobs are left out, and cron schedules whose missed run is, so that they
                  do not repeat their damage.
                items:
                  maxLength: 128
                  type: string
                maxItems: 64
                type: array
            required:
            - clusterName
            - partitionName
            - time
            type: object
            x-kubernetes-validations:
            - message: only undo and discardUndo can change; create another FlowerRestore
              rule: self.clusterName == oldSelf.clusterName && self.partitionName == oldSelf.partitionName && self.time == oldSelf.time && self.withoutTimers == oldSelf.withoutTimers
            - message: only undo and discardUndo can change; create another FlowerRestore
              rule: has(self.sourceClusterId) == has(oldSelf.sourceClusterId) && (!has(self.sourceClusterId) || self.sourceClusterId == oldSelf.sourceClusterId)
            - message: undo cannot be taken back; create another FlowerRestore
              rule: self.undo || !oldSelf.undo
            - message: set at most one of undo and discardUndo
              rule: "!(self.undo && self.discardUndo)"
          status:
            description: Progress and result of a FlowerRestore.
            properties:
              clusterId:
                description: ID of the database in which the restore began.
                nullable: true
                type: string
              conditions:
                description: Ready, and Reconciling or Stalled while it is False.
                items:
                  description: Condition contains details for one aspect of the current state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              message:
                description: Progress, the result, or the reason for waiting or failing.
                nullable: true
                type: string
              observedGeneration:
                description: Generation that this status describes.
                format: int64
                nullable: true
                type: integer
              phase:
                default: Pending
                description: Pending, Preparing, Swapping, Completed, Undoing, Undone, Cancelled or Failed.
                enum:
                - Pending
                - Preparing
                - Swapping
                - Completed
                - Undoing
                - Undone
                - Cancelled
                - Failed
                type: string
              undoable:
                description: Whether the replaced data is kept. A later restore of the partition drops it.
                type: boolean
              warnings:
                description: |-
                  Consequences that need attention, such as overdue jobs, or a partition that cannot switch to the
                  cluster's application.
                items:
                  type: string
                type: array
            type: object
            default:
              observedGeneration: -1
        required:
        - spec
        title: FlowerRestore
        type: object
    served: true
    storage: true
    subresources:
      status: {}
