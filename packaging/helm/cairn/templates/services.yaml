{{- $name := include "cairn.name" . -}}
# For clients. It includes only nodes that serve reads and writes.
apiVersion: v1
kind: Service
metadata:
  name: {{ quote $name }}
  labels: { {{- include "cairn.label" . -}} }
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: { {{- include "cairn.label" . -}} }
  ports:
    - {name: s3, port: 9000, targetPort: s3}
    {{- if .Values.console.enabled }}
    - {name: console, port: 9003, targetPort: console}
    {{- end }}
---
# For commands, only inside the cluster. 'cairn apply' needs both ports at one host.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-admin
  labels: { {{- include "cairn.label" . -}} }
spec:
  selector: { {{- include "cairn.label" . }}, app.kubernetes.io/component: node}
  sessionAffinity: ClientIP
  ports:
    - {name: s3, port: 9000, targetPort: s3}
    - {name: admin, port: 9001, targetPort: admin}
---
# For the nodes: each has its own name, even before it is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels: { {{- include "cairn.label" . }}, app.kubernetes.io/component: node}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { {{- include "cairn.label" . -}} }
  ports:
    - {name: admin, port: 9001, targetPort: admin}
    - {name: cluster, port: 9002, targetPort: cluster}
