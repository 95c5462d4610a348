# /etc/gossamer/services.d/db.yaml on each machine of the Patroni cluster.
#
# Patroni's restapi.listen must include the instance's IP address, and must not use TLS. If the database
# machines run no node, list all their addresses as instances on the clients' node. `gossamer check` warns
# of the role that a machine does not have, which is expected.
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
