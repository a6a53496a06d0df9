{{/* The name of all objects. The claims of volumes contain it, so its default must never change. */}}
{{- define "cairn.name" -}}
{{ .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{/* Selectors and claim templates are immutable, and existing pods and volumes have this label: never extend it. */}}
{{- define "cairn.label" -}}
app.kubernetes.io/name: {{ include "cairn.name" . | quote }}
{{- end }}

{{/* The fields of every pod. Service links are off because their variables begin with CAIRN_, as the settings do. */}}
{{- define "cairn.pod" -}}
enableServiceLinks: false
automountServiceAccountToken: false
{{- $context := .Values.podSecurityContext | default dict }}
{{- $openShift := toString .Values.openShift }}
{{- if or (eq $openShift "true") (and (eq $openShift "auto") (.Capabilities.APIVersions.Has "security.openshift.io/v1")) }}
{{- range $id := list "runAsUser" "runAsGroup" "fsGroup" }}
{{- if eq (int (get $context $id)) 65532 }}{{ $context = omit $context $id }}{{ end }}
{{- end }}
{{- end }}
securityContext: {{- toYaml $context | nindent 2 }}
{{- range $field, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" }}
{{- with $value }}
{{ $field }}: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}

{{/* The fields of every container. More variables may follow. With .optional, it starts even without the Secret. */}}
{{- define "cairn.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
env:
  - name: CAIRN_ROOT_ACCESS_KEY
    valueFrom: {secretKeyRef: {name: {{ quote .Values.rootSecret }}, key: access-key{{ if .optional }}, optional: true{{ end }}}}
  - name: CAIRN_ROOT_SECRET_KEY
    valueFrom: {secretKeyRef: {name: {{ quote .Values.rootSecret }}, key: secret-key{{ if .optional }}, optional: true{{ end }}}}
  {{- if .Values.adminTLS }}
  - {name: CAIRN_ADMIN_TLS, value: "true"}
  {{- end }}
  {{- if .Values.tlsSecret }}
  - {name: CAIRN_TLS_CERT, value: /etc/cairn/tls/tls.crt}
  {{- end }}
{{- end }}

{{- define "cairn.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .storageClass }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests: {storage: {{ .size }}}
{{- end }}
