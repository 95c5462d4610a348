# /etc/gossamer/services.d/mongodb.yaml on the first member's machine. On the others, write mongo-2 and mongo-3.
services:
- name: mongo-1
  port: 27017
  protocol: tcp
  identity: { uid: 2002, service_account: mongo } # the user that runs mongod
  instances: [{ address: 127.0.0.1:27017 }]
