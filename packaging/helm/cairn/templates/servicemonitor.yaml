{{- $name := include "cairn.name" . -}}
{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ quote $name }}
  labels: {{- merge (include "cairn.label" . | fromYaml) .Values.serviceMonitor.labels | toYaml | nindent 4 }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: { {{- include "cairn.label" . }}, app.kubernetes.io/component: node}
  endpoints:
    - port: admin
      path: /metrics
      interval: {{ quote .Values.serviceMonitor.interval }}
      {{- if .Values.adminTLS }}
      scheme: https
      tlsConfig: {insecureSkipVerify: true} # like the probes: it sends no credentials, and no certificate names the pods
      {{- end }}
{{- end }}
