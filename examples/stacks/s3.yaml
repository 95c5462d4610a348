# /etc/gossamer/services.d/s3.yaml on the machine of the store. The health check is MinIO's.
services:
- name: s3
  port: 9000
  instances: [{ address: 127.0.0.1:9000, health: { http: /minio/health/live } }]
