{{- /*
An upgrade may be the repair of a store that is down, and Argo CD also runs this hook before the installation. So the
store must be reachable only if the number of pods is known to decrease. lookup finds nothing in Argo CD.
*/}}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name | dig "spec" "replicas" 0 }}
{{- $shrinks := gt (int $running) (int .Values.replicas) }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-check-scale
  labels: { {{- include "cairn.label" . -}} }
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 86400
  template:
    spec:
      restartPolicy: Never
      {{- include "cairn.pod" . | nindent 6 }}
      containers:
        - name: check-scale
          args:
            - cluster
            - check-scale
            - {{ quote .Release.Name }}
            - {{ quote .Values.replicas }}
            - --admin-listen={{ .Release.Name }}-admin:9001
            {{- if not $shrinks }}
            - --if-reachable
            {{- end }}
          {{- include "cairn.container" . | nindent 10 }}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
