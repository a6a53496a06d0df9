# Nodes that join. The node that creates the cluster is derived from this file: see ../first.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: cairn
  labels: {app.kubernetes.io/name: cairn}
spec:
  serviceName: cairn-nodes
  replicas: 5
  # Start all pods together: after a power cut, no node is ready until most of them run.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: cairn, app.kubernetes.io/component: node}
  template:
    metadata:
      labels: {app.kubernetes.io/name: cairn, app.kubernetes.io/component: node}
    spec:
      terminationGracePeriodSeconds: 40
      enableServiceLinks: false # its variables begin with CAIRN_, as the settings do
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {app.kubernetes.io/name: cairn}
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: cairn}
      initContainers:
        # Gets a join token and stores it with the data. Later starts do not need another one.
        - name: token
          image: cairn
          args: [cluster, token, --wait, 10m, --valid, 24h, --out, /data/join-token]
          env:
            - {name: CAIRN_ADMIN_LISTEN, value: "cairn-first-0.cairn-nodes:9001"}
            - name: CAIRN_ROOT_ACCESS_KEY
              valueFrom: {secretKeyRef: {name: cairn-root, key: access-key}}
            - name: CAIRN_ROOT_SECRET_KEY
              valueFrom: {secretKeyRef: {name: cairn-root, key: secret-key}}
          securityContext: &restricted
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
      containers:
        - name: cairn
          image: cairn
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: CAIRN_NODE
              value: $(POD_NAME)
            - name: CAIRN_ZONE # Kubernetes 1.35 and newer give the pod this label of its machine
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: CAIRN_CLUSTER_ADVERTISE
              value: $(POD_NAME).cairn-nodes:9002
            - name: CAIRN_JOIN_TOKEN
              value: "@/data/join-token"
            - name: CAIRN_ROOT_ACCESS_KEY
              valueFrom: {secretKeyRef: {name: cairn-root, key: access-key}}
            - name: CAIRN_ROOT_SECRET_KEY
              valueFrom: {secretKeyRef: {name: cairn-root, key: secret-key}}
          ports:
            - {name: s3, containerPort: 9000}
            - {name: admin, containerPort: 9001}
            - {name: cluster, containerPort: 9002}
          # A large store takes a while to open, and after a power cut a node waits for the others.
          startupProbe:
            httpGet: {path: /health/live, port: admin}
            periodSeconds: 5
            failureThreshold: 720
          livenessProbe:
            httpGet: {path: /health/live, port: admin}
            periodSeconds: 20
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /health/ready, port: admin}
            initialDelaySeconds: 35 # DNS may return the old address of a replaced pod for 30 seconds, and the other nodes cannot reach it meanwhile
            periodSeconds: 5
            timeoutSeconds: 6
            successThreshold: 4 # gives a node time to catch up before an upgrade stops the next one; with Parallel, many versions of Kubernetes ignore minReadySeconds
          # Kubernetes stops sending new connections only while the pod is already terminating: until then, the node accepts them.
          lifecycle:
            preStop: {sleep: {seconds: 5}}
          resources:
            requests: {cpu: 500m, memory: 1Gi}
          securityContext: *restricted
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: {app.kubernetes.io/name: cairn}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
