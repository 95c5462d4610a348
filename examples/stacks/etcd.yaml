# /etc/gossamer/services.d/etcd.yaml on the first member's machine. On the others, write etcd-2 and etcd-3.
#
# Clients connect to etcd:2379. Start the first member like this:
#
#     etcd --name etcd-1 \
#         --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://etcd:2379 \
#         --listen-peer-urls http://127.0.0.1:2380 --initial-advertise-peer-urls http://etcd-1:2380 \
#         --initial-cluster etcd-1=http://etcd-1:2380,etcd-2=http://etcd-2:2380,etcd-3=http://etcd-3:2380
#
# All members share one service account, so that one rule allows them all.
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
