{{- $name := include "cairn.name" . -}}
{{- /*
With Parallel, Kubernetes replaces pods without waiting for one that is already down, so every upgrade is checked.
An upgrade may be the repair of a store that is down, and Argo CD also runs this hook before the installation, when the
Secrets may not exist yet. So the store must be reachable only if the number of pods is known to decrease. lookup finds
nothing in Argo CD. A rollback runs the hook as it was rendered for its own revision.
*/}}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "replicas" 0 }}
{{- $shrinks := gt (int $running) (int .Values.replicas) }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-check-scale
  labels: { {{- include "cairn.label" . -}} }
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 600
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
            - {{ quote $name }}
            - {{ quote .Values.replicas }}
            - --admin-listen={{ $name }}-admin:9001
            {{- if not $shrinks }}
            - --if-reachable
            {{- end }}
          {{- include "cairn.container" (dict "Values" .Values "Chart" .Chart "optional" true) | nindent 10 }}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
      {{- with .Values.tlsSecret }}
          volumeMounts:
            - {name: tls, mountPath: /etc/cairn/tls, readOnly: true}
      volumes:
        - name: tls
          secret: {secretName: {{ quote . }}, optional: true, items: [{key: tls.crt, path: tls.crt}]}
      {{- end }}
