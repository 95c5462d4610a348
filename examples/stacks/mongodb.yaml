# /etc/gossamer/services.d/mongodb.yaml on the first member's machine. On the others, write mongo-2 and mongo-3.
#
# Use mongo-1:27017, mongo-2:27017 and mongo-3:27017 in rs.initiate(), because drivers connect to those
# addresses. Clients use mongodb://mongo-1,mongo-2,mongo-3/?replicaSet=rs. To rename a running replica set:
#
#     python3 rename_members.py 'mongodb://10.0.0.1,10.0.0.2,10.0.0.3/?replicaSet=rs' \
#         10.0.0.1:27017=mongo-1:27017 10.0.0.2:27017=mongo-2:27017 10.0.0.3:27017=mongo-3:27017
#
# Then change the clients' URI. Members keep their old connections for about five minutes, so wait until
# `gossamer authz` has no row `direct` before you require mutual TLS.
services:
- name: mongo-1
  port: 27017
  protocol: tcp
  identity: { uid: 2002, service_account: mongo } # the user that runs mongod
  instances: [{ address: 127.0.0.1:27017 }]
