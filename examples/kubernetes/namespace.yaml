apiVersion: v1
kind: Namespace
metadata:
  name: gossamer-system
  labels:
    pod-security.kubernetes.io/enforce: privileged
