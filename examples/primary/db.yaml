# /etc/gossamer/services.d/db.yaml on each machine of the Patroni cluster.
services:
- name: db
  port: 5432
  protocol: tcp
  when_unhealthy: close
  instances:
  - address: 127.0.0.1:5432
    health: { http: /primary, port: 8008, interval: 1s, fall: 2 }
- name: db-replicas
  port: 5432
  protocol: tcp
  when_unhealthy: refuse
  instances:
  - address: 127.0.0.1:5432
    health: { http: /replica, port: 8008, interval: 1s, fall: 2 }
