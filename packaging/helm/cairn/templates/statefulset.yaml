{{- $name := include "cairn.name" . -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,50}$" $name) }}
{{- fail "fullnameOverride, or else the release's name, becomes a host name: begin with a letter, and use at most 51 letters, digits and dashes" }}
{{- end }}
{{- if and .Values.adminTLS (not .Values.tlsSecret) }}{{ fail "adminTLS needs a certificate: set tlsSecret" }}{{ end }}
{{- $adminPort := empty .Values.adminTLS | ternary "port: admin" "port: admin, scheme: HTTPS" }}
{{- $drives := list }}
{{- $names := list }}
{{- range .Values.drives }}
{{- if has .name $names }}{{ fail (printf "drives names %s twice: give each drive its own name" .name) }}{{ end }}
{{- $names = append $names .name }}
{{- $drives = append $drives (print "path=/drives/" .name (empty .label | ternary "" (print ",label=" .label))) }}
{{- end }}
{{- $labels := printf "{%s, app.kubernetes.io/component: node}" (include "cairn.label" .) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $name }}
  labels: { {{- include "cairn.label" . -}} }
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  # Start all pods together: a new cluster needs all of them, and after a power cut, no node is ready until most run.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ $labels }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      terminationGracePeriodSeconds: 40
      {{- include "cairn.pod" . | nindent 6 }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      topologySpreadConstraints:
        {{- if .Values.zones }}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {{ $labels }}
        {{- end }}
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{ $labels }}
      containers:
        - name: cairn
          {{- include "cairn.container" . | nindent 10 }}
            - name: CAIRN_ROOT_CREDENTIALS_DIR # overrides the variables, which never change in a running pod
              value: /etc/cairn/root
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: CAIRN_NODE
              value: $(POD_NAME)
            - name: CAIRN_MACHINE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            {{- if .Values.zones }}
            - name: CAIRN_ZONE # Kubernetes 1.35 and newer give the pod this label of its machine
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            {{- end }}
            - name: CAIRN_CLUSTER_ADVERTISE
              value: $(POD_NAME).{{ $name }}-nodes:9002
            - name: CAIRN_PEERS
              valueFrom: {configMapKeyRef: {name: {{ $name }}-peers, key: peers}}
            {{- with $drives }}
            - {name: CAIRN_DRIVES, value: {{ join ";" . | quote }}}
            {{- end }}
            {{- if .Values.console.enabled }}
            - {name: CAIRN_CONSOLE_LISTEN, value: ":9003"}
            {{- end }}
            {{- if .Values.tlsSecret }}
            - {name: CAIRN_TLS_KEY, value: /etc/cairn/tls/tls.key}
            {{- end }}
            {{- with .Values.ingress.trustedProxies }}
            - {name: CAIRN_TRUSTED_PROXIES, value: {{ join "," . | quote }}}
            {{- end }}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with .Values.envFrom }}
          envFrom: {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - {name: s3, containerPort: 9000}
            - {name: admin, containerPort: 9001}
            - {name: cluster, containerPort: 9002}
            {{- if .Values.console.enabled }}
            - {name: console, containerPort: 9003}
            {{- end }}
          # A large store takes a while to open, and after a power cut a node waits for the others.
          startupProbe:
            httpGet: {path: /health/live, {{ $adminPort }}}
            periodSeconds: 5
            failureThreshold: 720
          livenessProbe:
            httpGet: {path: /health/live, {{ $adminPort }}}
            periodSeconds: 20
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /health/ready, {{ $adminPort }}}
            initialDelaySeconds: 35 # DNS may return the old address of a replaced pod for 30 seconds, and the other nodes cannot reach it meanwhile
            periodSeconds: 5
            timeoutSeconds: 6
            successThreshold: 4 # gives a node time to catch up before an upgrade stops the next one; with Parallel, many versions of Kubernetes ignore minReadySeconds
          # Kubernetes stops sending new connections only while the pod is already terminating: until then, the node accepts them.
          lifecycle:
            preStop: {sleep: {seconds: 5}}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: root-credentials, mountPath: /etc/cairn/root, readOnly: true}
            {{- range $names }}
            - {name: drive-{{ . }}, mountPath: /drives/{{ . }}}
            {{- end }}
            {{- if .Values.tlsSecret }}
            - {name: tls, mountPath: /etc/cairn/tls, readOnly: true}
            {{- end }}
            {{- with .Values.volumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: root-credentials
          secret: {secretName: {{ quote .Values.rootSecret }}}
        {{- with .Values.tlsSecret }}
        - name: tls
          secret: {secretName: {{ quote . }}}
        {{- end }}
        {{- with .Values.volumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: { {{- include "cairn.label" . -}} }
      spec: {{- include "cairn.claim" .Values.storage | nindent 8 }}
    {{- range .Values.drives }}
    - metadata:
        name: drive-{{ .name }}
        labels: { {{- include "cairn.label" $ -}} }
      spec: {{- include "cairn.claim" . | nindent 8 }}
    {{- end }}
