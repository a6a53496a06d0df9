# See docs/guides/kubernetes.md.

# The name of all objects; empty: that of the release. Set it in a subchart. Another name means another, empty store.
fullnameOverride: ""

image:
  repository: cairn # for example registry.example.com/cairn
  tag: "" # empty: the version of the chart
  pullPolicy: IfNotPresent
imagePullSecrets: []

# An existing Secret with the keys access-key and secret-key. The pods follow its changes without a restart.
rootSecret: cairn-root

# The number of pods. Each one is a node.
replicas: 6

# The pods that may be down for maintenance. With local volumes, a drain ends only if this covers all pods of a machine.
maxUnavailable: 1

# Spread the pods evenly over topology.kubernetes.io/zone, and tell cairn their zones. Needs Kubernetes 1.35.
zones: true

# Kubernetes rejects changes of storage and drives after the installation.
# The volume of the data directory. Without drives, it also contains the pod's only drive.
storage:
  size: 100Gi
  storageClass: "" # empty: the default class
# More volumes for each pod. label is optional: ssd, hdd, cold or meta.
drives: []
#  - {name: disk1, size: 4Ti, storageClass: local-hdd, label: hdd}

# An existing Secret of the type kubernetes.io/tls. With it, the pods serve S3 and the console with TLS.
tlsSecret: ""
# Use that certificate for the admin port too.
adminTLS: false

console:
  enabled: false

# The Service for clients.
service:
  type: ClusterIP
  annotations: {}

# An Ingress is created if it has a host.
ingress:
  hosts: [] # for S3
  consoleHost: ""
  trustedProxies: [] # required with a host: the addresses or networks of the Ingress controller's pods
  className: ""
  tlsSecret: ""
  annotations: {}

# For the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}

# A Job runs 'cairn apply' after each installation, upgrade and rollback, if there is a file.
apply:
  file: "" # its text: use a block that begins with |, or --set-file apply.file=store.yaml
  envFrom: [] # for the secrets that the file names

# Other settings of the server, as variables: see docs/reference/configuration.md.
env: []
envFrom: []

resources:
  requests: {cpu: 500m, memory: 1Gi}
volumes: []
volumeMounts: []
podAnnotations: {}
affinity: {}
priorityClassName: ""

# These also apply to the Jobs.
nodeSelector: {}
tolerations: []
openShift: auto # true omits the IDs 65532 below, because OpenShift assigns its own; auto asks the cluster
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
