# The configuration of this gossamer node. `gossamer config --help` lists all keys.
# Apply changes with `systemctl reload gossamer`.

# You can also add instances with `gossamer register`, or in files in /etc/gossamer/services.d/.
#services:
#- name: web
#  port: 80                      # the port that callers use
#  instances:
#  - address: 127.0.0.1:8080     # the port that your application listens on
#    health: { http: /healthz }

# Without gossip.join, this machine creates a mesh of its own at its first start. To join another
# mesh instead, run `gossamer install --join ADDRESS --key -`, which adds that setting below.
