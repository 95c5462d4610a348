apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - namespace.yaml
  - gossamer.yaml
images:
  - name: gossamer
    newName: gossamer # with a registry: REGISTRY/gossamer
    newTag: dev
