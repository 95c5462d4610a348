# /etc/gossamer/services.d/etcd.yaml on the first member's machine. On the others, write etcd-2 and etcd-3.
services:
- name: etcd # for clients, which may call any member
  port: 2379
  protocol: grpc
  instances: [{ address: 127.0.0.1:2379, health: { grpc: true } }]
- name: etcd-1 # for the other members, which must reach exactly this one
  port: 2380
  protocol: tcp
  identity: { uid: 2001, service_account: etcd } # the user that runs etcd
  instances: [{ address: 127.0.0.1:2380 }]
