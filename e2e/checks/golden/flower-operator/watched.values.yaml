# Two namespaces instead of all and no ClusterRole, one replica, an own name and registry.
fullnameOverride: billing-flower
watchNamespaces: [shop, billing]
volumesRole: {enabled: false}
replicas: 1
image: {repository: registry.example/flower-operator, tag: 1.2.3}
nodeImage: {repository: registry.example/flower, tag: 1.2.3}
imagePullSecrets: [{name: registry}]
monitoring: {podMonitor: {enabled: false}, rules: {enabled: false}, dashboards: {enabled: false}}
