{{- $peers := list }}
{{- range until (int .Values.replicas) }}
{{- $peers = append $peers (printf "%s-%d.%s-nodes:9001" $.Release.Name . $.Release.Name) }}
{{- end }}
# All pods. The list is not in the StatefulSet, so that scaling restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-peers
  labels: { {{- include "cairn.label" . -}} }
data:
  peers: {{ join "," $peers }}
