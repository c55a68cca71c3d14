# The Callboard image. It contains the operator, and is the default image of new ActorSystems.
image:
  repository: callboard
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The namespaces to manage. If the list is empty, the operator manages all namespaces with a ClusterRole.
# Otherwise, it has only a Role in each listed namespace.
namespaces: []

# One replica leads. The others take over if it fails, which matters because only the operator scales hosts from zero.
replicas: 2

crds:
  # Turn this off if an administrator or another release installs the CustomResourceDefinitions.
  install: true

# Lets the operator list and watch Secrets. Without that permission, it reads the ones that it needs every 30 s.
watchSecrets: true

clusterDomain: cluster.local
log:
  filter: callboard_operator=info
  format: text

resources:
  requests: { cpu: 50m, memory: 64Mi }
  limits: { memory: 512Mi }
# The user of nodes, hosts and connector processes: `fixed` is 65532, and `assigned` leaves the choice to an admission
# controller. Default: `assigned` on OpenShift, otherwise `fixed`.
podUser: ""
# The operator's own Pods run as the image's user, or as the user that OpenShift assigns.
podSecurityContext:
  runAsNonRoot: true
  seccompProfile: { type: RuntimeDefault }
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""

# These two need the Prometheus Operator. Add the labels by which your Prometheus selects them.
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}
alerts:
  enabled: false
  labels: {}

networkPolicy:
  # Restricts incoming connections to the operator and to nodes.
  enabled: false
  # The namespaces whose nodes are protected. Default: the list `namespaces` above.
  namespaces: []
  # NetworkPolicy peers that may call actors, in addition to all Pods in the nodes' own namespace.
  clients: []
  # NetworkPolicy peers that may read metrics.
  monitoring:
    - namespaceSelector:
        matchLabels: { kubernetes.io/metadata.name: monitoring }
