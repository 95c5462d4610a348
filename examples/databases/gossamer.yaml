# One machine that has both the databases and their clients. With several machines, `services` goes
# where a database runs, and `proxy.forward` where its clients run.
services:
- name: db
  port: 5432
  protocol: tcp
  instances:
  - address: 127.0.0.1:5432
- name: cache
  port: 6379
  protocol: tcp
  instances:
  - address: 127.0.0.1:6379

proxy:
  forward:
  - { listen: 127.0.0.1:15432, to: db:5432 }
  - { listen: 127.0.0.1:16379, to: cache:6379 }
