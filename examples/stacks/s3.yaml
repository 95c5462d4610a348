# /etc/gossamer/services.d/s3.yaml on the machine of the store. The health check is MinIO's.
#
# Clients use the endpoint http://s3:9000. S3 signs the host and the path, so do not rewrite either in a route.
services:
- name: s3
  port: 9000
  instances: [{ address: 127.0.0.1:9000, health: { http: /minio/health/live } }]
