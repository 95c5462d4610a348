#!/bin/bash
# memory.sh - runs inside ../stock. The node has the DaemonSet's memory limit, and gets downloads that nobody reads.
# It must not be killed, and the requests of another service must succeed.
[ "$(cat /etc/hostname)" = guest ] || { echo 'it changes the machine, so run: ./run outside memory' >&2; exit 2; }
ip link add eth0 type dummy
ip addr add 10.52.0.5/24 dev eth0
ip link set eth0 up
sysctl -qw net.ipv4.tcp_mem='600000 700000 800000' # as on a large machine
./gossamer install >/dev/null 2>&1
cat >/etc/gossamer/gossamer.yaml <<END
services:
- { name: app, instances: [{ address: 127.0.0.1:9000, health: { timeout: 30s } }] }
- { name: other, instances: [{ address: 127.0.0.1:9001, health: { timeout: 30s } }] }
timeouts: { connect: 20s }
END
mkdir /etc/systemd/system/gossamer.service.d
printf '[Service]\nMemoryMax=512M\nMemorySwapMax=0\n' >/etc/systemd/system/gossamer.service.d/limit.conf
systemctl daemon-reload
for port in 9000 9001; do
    ./traffic -kind serve -addr 127.0.0.1:$port >/dev/null 2>&1 &
done
systemctl start gossamer
curl -s -o /dev/null --retry 30 --retry-delay 1 --retry-all-errors -f -x 127.0.0.1:4140 http://other/ || exit 2

./traffic -addr 127.0.0.1:4140 -kind stall -clients 1200 -ramp 50s -pause 100s -path '/?bytes=1000000000' >/dev/null 2>&1 &
result=$(./traffic -addr 127.0.0.1:4140 -host other -clients 2 -count 1000 -limit 80s -pause 100ms -path '/?bytes=200000')
restarts=$(systemctl show --value -p NRestarts gossamer)
closed=$(curl -s 127.0.0.1:4191/metrics | sed -n 's/^gossamer_buffer_shed_total //p')
echo "other service: $result"
echo "restarts: $restarts; closed for memory: $closed;" \
    "peak of the cgroup: $(($(cat /sys/fs/cgroup/system.slice/gossamer.service/memory.peak) >> 20)) MiB"
[[ $result == *'"failed":0'* ]] && [ "$restarts" = 0 ] && [ "$closed" -gt 0 ]
