#!/bin/bash
# package.sh - runs inside ../stock. It installs the package, calls a service by name, and reloads under load.
# After a reboot, the call must work again without any command. At the end it purges the package.
[ "$(cat /etc/hostname)" = guest ] || { echo 'it changes the machine, so run: ./run outside stock' >&2; exit 2; }
set -eEuo pipefail
export DEBIAN_FRONTEND=noninteractive

report_failure() {
    echo "FAILED in line $1: $2"
    journalctl --boot --no-pager --lines=60 --unit='gossamer*' --unit=web
    exit 1
}
trap 'report_failure $LINENO "$BASH_COMMAND"' ERR

call() { # call URL [OPTION...]
    curl -sSf -o /dev/null --max-time 60 "$@"
}

wait_for() { # wait_for URL
    call "$1" --retry 90 --retry-delay 1 --retry-all-errors 2>/dev/null
}

property() { # property UNIT NAME
    systemctl show --value --property="$2" "$1"
}

check_units() {
    local unit
    for unit in gossamer gossamer-capture; do
        [ "$(property $unit ActiveState) $(property $unit NRestarts)" = 'active 0' ]
    done
    gossamer check --wait 60s
    gossamer check -o json | grep -F 'the sandbox is active: seccomp and Landlock' >/dev/null
}

# The machine has no network card. Like a real address, this one appears late in each boot.
prepare_machine() {
    printf '[NetDev]\nName=eth0\nKind=dummy\n' >/etc/systemd/network/eth0.netdev
    printf '[Match]\nName=eth0\n[Network]\nAddress=10.52.0.5/24\n' >/etc/systemd/network/eth0.network
    cat >/etc/systemd/system/web.service <<END
[Service]
DynamicUser=yes
ExecStart=/usr/bin/gossamer demo serve --name web --listen 127.0.0.1:8080
[Install]
WantedBy=multi-user.target
END
    systemctl --quiet enable --now systemd-networkd
    cp /etc/hosts hosts.before
}

install_and_capture() {
    dpkg -i gossamer*.deb >/dev/null
    [ "$(property gossamer ActiveState)" = inactive ]
    echo 'ok: the package installs, and starts nothing'

    echo 'services: [{ name: web, port: 80, instances: [{ address: 127.0.0.1:8080, health: { timeout: 30s } }] }]' \
        >/etc/gossamer/gossamer.yaml
    systemctl --quiet enable --now web gossamer gossamer-capture
    wait_for http://web/
    check_units
    gossamer register second 127.0.0.1:8080 --port 81 >/dev/null
    wait_for http://second:81/
    nft list tables | grep gossamer >/dev/null
    echo 'ok: calls by name reach a configured service and a registered one'
}

takes_over() { # takes_over COMMAND...: a new process must replace the node's
    local before
    before=$(property gossamer MainPID)
    "$@" >/dev/null
    [ "$(property gossamer MainPID)" != "$before" ]
}

reload_under_load() {
    while [ ! -e stop ]; do
        curl -s -o /dev/null --max-time 60 -w '%{http_code}\n' -H 'Connection: close' 'http://web/[1-5]' || :
    done >statuses &
    takes_over systemctl reload gossamer
    takes_over systemctl reload gossamer
    systemctl restart gossamer-capture
    takes_over dpkg -i gossamer*.deb
    touch stop
    wait $!
    sort statuses | uniq -c
    [ "$(sort -u statuses)" = 200 ]
    check_units
    echo "ok: none of $(wc -l <statuses) requests failed during two reloads, a restart of capture and an upgrade"
}

check_after_reboot() {
    wait_for http://web/
    wait_for http://second:81/
    check_units
    gossamer capture show >/dev/null
    getent hosts web second | cmp - addresses.before
    echo 'ok: after a reboot, both services respond at the same addresses'
}

purge() {
    systemctl stop web
    dpkg --purge gossamer >/dev/null
    cmp /etc/hosts hosts.before
    [ -z "$(nft list tables)" ]
    echo 'ok: purging removes the names and the rules'
}

if [ ! -e addresses.before ]; then
    echo "kernel $(uname -r), $(systemctl --version | sed -n 1p)"
    prepare_machine
    install_and_capture
    reload_under_load
    getent hosts web second >addresses.before
    exit 194 # reboots
fi
check_after_reboot
purge
