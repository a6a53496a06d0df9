{{- $name := include "cairn.name" . -}}
{{- $ingress := .Values.ingress }}
{{- $ports := dict }}
{{- range $ingress.hosts }}{{ $_ := set $ports . "s3" }}{{ end }}
{{- with $ingress.consoleHost }}
{{- if not $.Values.console.enabled }}{{ fail "ingress.consoleHost needs the console: set console.enabled" }}{{ end }}
{{- if hasKey $ports . }}{{ fail "ingress.consoleHost is also in ingress.hosts: give the console its own host" }}{{ end }}
{{- $_ := set $ports . "console" }}
{{- end }}
{{- if $ports }}
{{- /* There is no default: every pod in a trusted network could choose its address. */}}
{{- if not $ingress.trustedProxies }}{{ fail "policies cannot tell the clients of an Ingress apart unless cairn trusts its controller: set ingress.trustedProxies to the addresses or the network of the controller's pods" }}{{ end }}
{{- range .Values.env }}{{ if eq .name "CAIRN_TRUSTED_PROXIES" }}{{ fail "env would override ingress.trustedProxies: move the value of CAIRN_TRUSTED_PROXIES there" }}{{ end }}{{ end }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ quote $name }}
  labels: { {{- include "cairn.label" . -}} }
  {{- with $ingress.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- with $ingress.tlsSecret }}
  tls:
    - secretName: {{ quote . }}
      hosts: {{ keys $ports | sortAlpha | toJson }}
  {{- end }}
  rules:
    {{- range $host, $port := $ports }}
    - host: {{ quote $host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: {name: {{ quote $name }}, port: {name: {{ $port }}}}
    {{- end }}
{{- end }}
