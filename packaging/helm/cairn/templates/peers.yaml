{{- $name := include "cairn.name" . -}}
{{- $peers := list }}
{{- range until (int .Values.replicas) }}
{{- $peers = append $peers (printf "%s-%d.%s-nodes:9001" $name . $name) }}
{{- end }}
# All pods. The list is not in the StatefulSet, so that scaling restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-peers
  labels: { {{- include "cairn.label" . -}} }
data:
  peers: {{ join "," $peers }}
