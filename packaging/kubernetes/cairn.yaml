# Generated from ../helm/cairn. Make your changes in kustomization.yaml.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "cairn"
  labels: {app.kubernetes.io/name: "cairn"}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: "cairn"}
---
# All pods. The list is not in the StatefulSet, so that scaling restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: cairn-peers
  labels: {app.kubernetes.io/name: "cairn"}
data:
  peers: cairn-0.cairn-nodes:9001,cairn-1.cairn-nodes:9001,cairn-2.cairn-nodes:9001,cairn-3.cairn-nodes:9001,cairn-4.cairn-nodes:9001,cairn-5.cairn-nodes:9001
---
# For clients. It includes only nodes that serve reads and writes.
apiVersion: v1
kind: Service
metadata:
  name: "cairn"
  labels: {app.kubernetes.io/name: "cairn"}
spec:
  type: ClusterIP
  selector: {app.kubernetes.io/name: "cairn"}
  ports:
    - {name: s3, port: 9000, targetPort: s3}
---
# For commands, only inside the cluster. 'cairn apply' needs both ports at one host.
apiVersion: v1
kind: Service
metadata:
  name: cairn-admin
  labels: {app.kubernetes.io/name: "cairn"}
spec:
  selector: {app.kubernetes.io/name: "cairn", app.kubernetes.io/component: node}
  sessionAffinity: ClientIP
  ports:
    - {name: s3, port: 9000, targetPort: s3}
    - {name: admin, port: 9001, targetPort: admin}
---
# For the nodes: each has its own name, even before it is ready.
apiVersion: v1
kind: Service
metadata:
  name: cairn-nodes
  labels: {app.kubernetes.io/name: "cairn", app.kubernetes.io/component: node}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: "cairn"}
  ports:
    - {name: admin, port: 9001, targetPort: admin}
    - {name: cluster, port: 9002, targetPort: cluster}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: "cairn"
  labels: {app.kubernetes.io/name: "cairn"}
spec:
  serviceName: cairn-nodes
  replicas: 6
  # Start all pods together: a new cluster needs all of them, and after a power cut, no node is ready until most run.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: "cairn", app.kubernetes.io/component: node}
  template:
    metadata:
      labels: {app.kubernetes.io/name: "cairn", app.kubernetes.io/component: node}
    spec:
      terminationGracePeriodSeconds: 40
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {app.kubernetes.io/name: "cairn", app.kubernetes.io/component: node}
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: "cairn", app.kubernetes.io/component: node}
      containers:
        - name: cairn
          image: "cairn:latest"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          env:
            - name: CAIRN_ROOT_ACCESS_KEY
              valueFrom: {secretKeyRef: {name: "cairn-root", key: access-key}}
            - name: CAIRN_ROOT_SECRET_KEY
              valueFrom: {secretKeyRef: {name: "cairn-root", key: secret-key}}
            - name: CAIRN_ROOT_CREDENTIALS_DIR # overrides the variables, which never change in a running pod
              value: /etc/cairn/root
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: CAIRN_NODE
              value: $(POD_NAME)
            - name: CAIRN_MACHINE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: CAIRN_ZONE # Kubernetes 1.35 and newer give the pod this label of its machine
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: CAIRN_CLUSTER_ADVERTISE
              value: $(POD_NAME).cairn-nodes:9002
            - name: CAIRN_PEERS
              valueFrom: {configMapKeyRef: {name: cairn-peers, key: peers}}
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
            requests:
              cpu: 500m
              memory: 1Gi
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: root-credentials, mountPath: /etc/cairn/root, readOnly: true}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: root-credentials
          secret: {secretName: "cairn-root"}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: {app.kubernetes.io/name: "cairn"}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
