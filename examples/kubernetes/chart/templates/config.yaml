{{- if not .Values.existingSecret }}
# The first node writes the mesh key into this Secret.
apiVersion: v1
kind: Secret
metadata:
  name: gossamer-key
  {{- include "gossamer.metadata" . | nindent 2 }}
---
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: gossamer
  {{- include "gossamer.metadata" . | nindent 2 }}
data:
  gossamer.yaml: |
    {{- include "gossamer.config" . | nindent 4 }}
