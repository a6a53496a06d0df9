image: {repository: registry.example.com/cairn, tag: 1.2.3, pullPolicy: Always}
imagePullSecrets: [{name: registry}]
rootSecret: "123"
replicas: 3
storage: {size: 1Gi, storageClass: ssd}
drives:
  - {name: fast, size: 100Gi, storageClass: ssd, label: meta}
  - {name: "1", size: 4Ti}
tlsSecret: inner
console: {enabled: true}
service: {type: LoadBalancer, annotations: {a: b}}
ingress:
  hosts: [s3.example.com, "*.s3.example.com"]
  consoleHost: console.example.com
  trustedProxies: [10.42.7.0/24, "fd00::1"]
  className: traefik
  tlsSecret: outer
  annotations: {a: b}
serviceMonitor: {enabled: true, labels: {release: prometheus}}
apply:
  file: "\uFEFF---\r\nusers:\r\n  no: {}\r\n  0123: {} # {{ ä }}\r\n"
  envFrom: [{secretRef: {name: keys}}]
env: [{name: CAIRN_DOMAINS, value: s3.example.com}]
envFrom: [{secretRef: {name: seal}}]
volumes: [{name: more, emptyDir: {}}]
volumeMounts: [{name: more, mountPath: /more}]
podAnnotations: {a: b}
affinity: {nodeAffinity: {}}
priorityClassName: high
nodeSelector: {disks: "yes"}
tolerations: [{operator: Exists}]
