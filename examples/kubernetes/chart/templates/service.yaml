# The nodes find each other by this name, also before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: gossamer
  {{- include "gossamer.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "gossamer.labels" . | nindent 4 }}
  ports:
    - { name: http-metrics, port: 4191 }
{{- if .Values.metrics.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: gossamer
  {{- include "gossamer.metadata" . | nindent 2 }}
    {{- with .Values.metrics.serviceMonitorLabels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "gossamer.labels" . | nindent 6 }}
  endpoints:
    - { port: http-metrics, honorLabels: true }
    {{- if .Values.metrics.istio }}
    - { port: http-metrics, honorLabels: true, path: /metrics/istio }
    {{- end }}
{{- end }}
