# /etc/gossamer/services.d/callers.yaml on the machine of the applications. Each runs as its own user.
services:
- { name: agent, identity: { uid: 3001 } }
- { name: watcher, identity: { uid: 3002 } }
- { name: worker, identity: { uid: 3003 } }
- { name: reports, identity: { uid: 3004 } }
- { name: ingress, identity: { uid: 3005 } }
