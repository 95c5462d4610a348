#!/bin/bash
# lifecycle.sh FOLDER - tests the package and `gossamer install` that are in FOLDER.
# It changes /usr and /etc, so it runs only in a chroot.
set -eux
ischroot
export DEBIAN_FRONTEND=noninteractive
portable=$1/gossamer
package=$(echo "$1"/gossamer_*.deb)
config=/etc/gossamer/gossamer.yaml key=/etc/gossamer/gossip.key
cd "$(mktemp -d)"

prints() { # prints STATUS TEXT COMMAND...
    local status=0
    "${@:3}" >output 2>&1 || status=$?
    cat output
    [ "$status" -eq "$1" ]
    grep -qF -- "$2" output
}

systemd_did() { # systemd_did ACTIONS: since the last call
    [ "$(xargs </run/actions)" = "$1" ]
    : >/run/actions
}

as() { # as USER COMMAND...
    setpriv --reuid "$1" --regid "$1" --init-groups --reset-env "${@:2}"
}

# The node is found without variables, by root and by the members of the group.
node_works() {
    install -d -o gossamer /run/gossamer /var/lib/gossamer
    STATE_DIRECTORY=/var/lib/gossamer RUNTIME_DIRECTORY=/run/gossamer \
        setpriv --reuid gossamer --regid gossamer --init-groups gossamer run -c $config &
    gossamer check --wait 30s
    as member gossamer check
    as member env RUNTIME_DIRECTORY=/run/another-unit gossamer members
    as viewer gossamer check
    prints 1 'those of a viewer' as viewer gossamer keys export
    prints 3 'usermod -aG gossamer' as stranger gossamer members
    gossamer keys export | cmp - key
    kill $!
    wait $!
    [ -f /var/lib/gossamer/node.key ]
}

"$portable" version --licenses | grep '^==== openssl 3'
"$portable" version --licenses | grep '^==== node-dagre-layout '
(umask 077; "$portable" keys generate >key; "$portable" keys generate >other)
cat >own.yaml <<'END'
gossip: { bind: "127.0.0.1:0" }
proxy: { outbound: "127.0.0.1:0", inbound: "127.0.0.1:0" }
admin: { listen: "127.0.0.1:0" }
END
apt-get -qq update
apt-get -qq install systemd-standalone-sysusers
mkdir -p /run/systemd/system
: >/run/actions
cat >/usr/bin/systemctl <<'END'
#!/bin/sh
case " $* " in
*' is-active gossamer-capture.service '*) [ -e /run/capturing ] ;;
*' restart gossamer-capture.service '*) echo restart-capture >>/run/actions ;;
*' is-enabled '*gossamer-capture.service*) exit 1 ;;
*' is-active '*) [ -e /run/main-pid ] ;;
*' is-enabled '*.service*) [ -e /run/enabled ] && echo enabled ;;
*' is-enabled '*) exit 1 ;;
*' show '*) cat /run/main-pid ;;
*' reload '*) echo reload >>/run/actions; [ ! -e /run/broken ] && echo $$ >/run/main-pid ;;
*' start '*) echo start >>/run/actions; echo $$ >/run/main-pid ;;
*' stop '*) echo stop >>/run/actions; rm -f /run/main-pid ;;
*' daemon-reload '*) ;;
*) echo "$*" >>/run/actions ;;
esac
END
chmod +x /usr/bin/systemctl

# ---- the package ----

apt-get -qq install --no-install-recommends "$package"
systemd_did ''
[ -z "$(find /etc/systemd -name 'gossamer*')" ]
gossamer check --pre --set gossip.bind=127.0.0.1:0 --set proxy.mode=off --set admin.listen=127.0.0.1:0
useradd -G gossamer member
useradd -G gossamer-viewer viewer
useradd stranger
cp own.yaml $config
prints 1 'belongs to the Debian package' "$portable" install
cp key $key
prints 1 "sudo chown gossamer $key" gossamer check --pre
prints 1 "sudo chown gossamer $key" gossamer check
gossamer install
node_works

touch /run/enabled
dpkg -i "$package" # an upgrade leaves a stopped node alone
systemd_did ''
echo 1 >/run/main-pid
prints 0 'has taken over' dpkg -i "$package"
systemd_did reload
touch /run/capturing
apt-get -qq reinstall libssl3
systemd_did 'reload restart-capture'
rm /run/capturing
touch /run/broken
prints 0 'no new process took over' dpkg -i "$package"
systemd_did reload

dpkg --remove gossamer
systemd_did stop
dpkg -i "$package"
systemd_did start
cmp own.yaml $config
node_works
cp /usr/lib/systemd/system/gossamer.service packaged.service
dpkg --purge gossamer
systemd_did stop
[ -z "$(find /etc /usr /var/lib /var/log -name '*gossamer*')" ]

# ---- one file ----

userdel gossamer
(umask 077; "$portable" install --key - <key)
systemd_did ''
[ "$(stat -c '%U %a' $key $config /etc/gossamer | xargs)" = 'gossamer 600 root 644 root 755' ]
cmp packaged.service /usr/lib/systemd/system/gossamer.service
cp own.yaml $config
prints 0 'nothing changed' gossamer install --key key
prints 1 'already has another key' gossamer install --key other
prints 1 'sudo gossamer install' as stranger gossamer install
cmp own.yaml $config
node_works

# A node that root runs by hand leaves files that the service can read.
gossamer run &
gossamer check --wait 30s
kill $!
wait $!
[ -z "$(find /var/lib/gossamer ! -user gossamer)" ]
