{{/* Selectors and claim templates are immutable, and existing pods and volumes have this label: never extend it. */}}
{{- define "cairn.label" -}}
app.kubernetes.io/name: {{ .Release.Name | quote }}
{{- end }}

{{/* The fields of every pod. Service links are off because their variables begin with CAIRN_, as the settings do. */}}
{{- define "cairn.pod" -}}
enableServiceLinks: false
automountServiceAccountToken: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- range $field, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" }}
{{- with $value }}
{{ $field }}: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}

{{/* The fields of every container. More variables may follow. */}}
{{- define "cairn.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
env:
  - name: CAIRN_ROOT_ACCESS_KEY
    valueFrom: {secretKeyRef: {name: {{ quote .Values.rootSecret }}, key: access-key}}
  - name: CAIRN_ROOT_SECRET_KEY
    valueFrom: {secretKeyRef: {name: {{ quote .Values.rootSecret }}, key: secret-key}}
{{- end }}

{{- define "cairn.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .storageClass }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests: {storage: {{ .size }}}
{{- end }}
