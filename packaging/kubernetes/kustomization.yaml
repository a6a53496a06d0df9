# Six cairn nodes, spread over the zones of a cluster: see docs/guides/kubernetes.md. Adjust this file, then run: kubectl apply -k .
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - cairn.yaml
images:
  - name: cairn
    newName: cairn # for example registry.example.com/cairn
    newTag: latest
patches:
  - target: {kind: StatefulSet}
    patch: |-
      - op: replace
        path: /spec/volumeClaimTemplates/0/spec/resources/requests/storage
        value: 100Gi
      # - op: add
      #   path: /spec/volumeClaimTemplates/0/spec/storageClassName
      #   value: local-ssd
