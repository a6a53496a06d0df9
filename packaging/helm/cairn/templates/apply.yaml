{{- $name := include "cairn.name" . -}}
{{- if .Values.apply.file }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-apply
  labels: { {{- include "cairn.label" . -}} }
data:
  {{- /* The file stays text: as values, Helm would turn names like no and 0123 into false and 83. */}}
  store.yaml: {{ quote .Values.apply.file }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-apply
  labels: { {{- include "cairn.label" . -}} }
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 4 # an upgrade may stop the node that the command is using
  podFailurePolicy:
    rules:
      - action: FailJob # the file is invalid
        onExitCodes: {operator: In, values: [2]}
  ttlSecondsAfterFinished: 86400
  template:
    spec:
      restartPolicy: Never
      {{- include "cairn.pod" . | nindent 6 }}
      containers:
        - name: apply
          args:
            - apply
            - /etc/cairn/apply/store.yaml
            - --admin-listen={{ $name }}-admin:9001
            - --timeout=10m
            {{- if .Values.tlsSecret }}
            - --ca=/etc/cairn/tls/tls.crt
            {{- end }}
          {{- include "cairn.container" . | nindent 10 }}
          {{- with .Values.apply.envFrom }}
          envFrom: {{- toYaml . | nindent 12 }}
          {{- end }}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
          volumeMounts:
            - {name: file, mountPath: /etc/cairn/apply, readOnly: true}
            {{- if .Values.tlsSecret }}
            - {name: tls, mountPath: /etc/cairn/tls, readOnly: true}
            {{- end }}
      volumes:
        {{- with .Values.tlsSecret }}
        - name: tls
          secret: {secretName: {{ quote . }}, items: [{key: tls.crt, path: tls.crt}]}
        {{- end }}
        - name: file
          configMap: {name: {{ $name }}-apply}
{{- end }}
