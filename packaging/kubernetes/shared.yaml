# For clients. It includes only nodes that serve reads and writes.
apiVersion: v1
kind: Service
metadata:
  name: cairn
  labels: {app.kubernetes.io/name: cairn}
spec:
  selector: {app.kubernetes.io/name: cairn}
  ports:
    - {name: s3, port: 9000, targetPort: s3}
---
# For the nodes: each has its own name, even before it is ready.
apiVersion: v1
kind: Service
metadata:
  name: cairn-nodes
  labels: {app.kubernetes.io/name: cairn}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: cairn}
  ports:
    - {name: admin, port: 9001, targetPort: admin}
    - {name: cluster, port: 9002, targetPort: cluster}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: cairn
  labels: {app.kubernetes.io/name: cairn}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: cairn}
