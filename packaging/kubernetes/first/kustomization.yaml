# The node that creates the cluster. It differs from the others only in its first start.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../node]
nameSuffix: -first
labels:
  - pairs: {app.kubernetes.io/component: first}
    includeSelectors: true
patches:
  - patch: |-
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: cairn}
      spec:
        replicas: 1
        # Kubernetes does not coordinate the updates of two StatefulSets. Delete this pod yourself when the other one is done, so that only one node is down at a time.
        updateStrategy: {type: OnDelete}
        template:
          spec:
            initContainers:
              - {name: token, $patch: delete}
            containers:
              - name: cairn
                env:
                  - {name: CAIRN_JOIN_TOKEN, $patch: delete}
                  - {name: CAIRN_CLUSTER_INIT, value: "true"}
                  # If its volume is lost and other nodes respond, it reports what to do instead of creating a second cluster.
                  - {name: CAIRN_JOIN, value: "cairn-0.cairn-nodes:9002,cairn-1.cairn-nodes:9002,cairn-2.cairn-nodes:9002"}
