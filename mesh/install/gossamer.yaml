# The configuration of this gossamer node. `gossamer config --help` lists all keys.
# Apply changes with `systemctl reload gossamer`.
#
# Without gossip.join, this machine is a mesh of its own. For several machines, give all of them the
# same list and the same key before their first start: `gossamer install --key FILE`.

#gossip:
#  join: [10.0.0.1, 10.0.0.2, 10.0.0.3]

# You can also add instances with `gossamer register`, or in files in /etc/gossamer/services.d/.
#services:
#- name: web
#  port: 80                      # the port that callers use
#  instances:
#  - address: 127.0.0.1:8080     # the port that your application listens on
#    health: { http: /healthz }
