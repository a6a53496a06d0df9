{{- $name := include "cairn.name" . -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ quote $name }}
  labels: { {{- include "cairn.label" . -}} }
spec:
  maxUnavailable: {{ .Values.maxUnavailable | default 1 }}
  selector:
    matchLabels: { {{- include "cairn.label" . -}} }
