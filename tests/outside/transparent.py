#!/usr/bin/python3
"""Unmodified programs call services by name, on three machines with systemd that are set up as in the how-to.

Machine a has the clients. Machines b and c have the services, and c is also the DNS server of all three.
"""

import argparse
import concurrent.futures
import contextlib
import json
import pathlib
import re
import subprocess
import sys
import time

import counterparts

HERE = pathlib.Path(__file__).resolve().parent
ADDRESSES = {"a": "10.52.0.1", "b": "10.52.0.2", "c": "10.52.0.3"}
PACKAGES = """default-jdk-headless nodejs postgresql redis-server openssh-server dnsmasq systemd-resolved libnss-resolve
              nftables ufw firewalld procps""".split()
APP = "env PYTHONPATH=/opt/python python3 /opt/app.py"
SKIPPED, DEADLINE_S = 77, 120

UNIT = """[Unit]
After=gossamer.service
[Service]
User={user}
ExecStart={start}
ExecStartPost=+gossamer register {instance} {options}
ExecStop=+gossamer deregister {instance}
[Install]
WantedBy=multi-user.target
"""
POSTGRES = "/usr/lib/postgresql/15/bin"
SERVICES = {  # name: machines, user, command, port of the instance, options
    "web": ("bc", "www-data", f"{APP} web", 8080, "--port 80 --health /healthz"),
    "greeter": ("b", "nobody", f"{APP} grpc", 9000, "--port 9000 --protocol grpc"),
    "cache": ("b", "redis", "redis-server --bind 127.0.0.1 --dir /tmp", 6379, "--port 6379 --protocol tcp"),
    "db": (
        "c",
        "postgres",
        f"{POSTGRES}/postgres -D /var/lib/postgresql/test -k /tmp",
        5432,
        "--port 5432 --protocol tcp",
    ),
}
HELLO = "hello from [bc]"
CLIENTS = {  # name: command, output
    "curl": ("curl -sS http://web/ http://web.mesh/ http://web.default.svc.cluster.local/", f"({HELLO}\n){{3}}"),
    "httpx": (f"{APP} httpx", HELLO),
    "openai": (f"{APP} openai", HELLO),
    "Node": ("node -e 'fetch(\"http://web/\").then(r => r.text()).then(console.log)'", HELLO),
    "Java": ("java -XX:TieredStopAtLevel=1 /opt/Get.java http://web/", HELLO),
    "Go": ("/opt/get-go http://web/", HELLO),
    "musl": ("/opt/get-musl web", HELLO),
    "grpcurl": ("/opt/grpcurl -plaintext greeter:9000 grpc.health.v1.Health/Check", '"SERVING"'),
    "psql": ("psql -h db -U postgres -Atc 'select 6 * 7'", "^42$"),
    "redis-cli": ("redis-cli -h cache ping", "PONG"),
    "WebSocket": (f"{APP} websocket", HELLO),
}
STATE = (
    "cat /etc/hosts /etc/resolv.conf; stat -c '%a %U' /etc/hosts; ip -4 route show table all; ip rule; nft list ruleset"
)

results = []


def report(what, passed, details=""):
    results.append(passed)
    print(f"{'ok    ' if passed else 'FAILED'} {what}{': ' if details else ''}{str(details).strip()}", flush=True)


def vm(*args, **kw):
    return subprocess.run([HERE / "vm", *args], **{"check": True, **kw})


def attempt(machine, command, data=b""):
    p = vm(
        "sh",
        machine,
        command,
        input=data,
        check=False,
        timeout=3 * DEADLINE_S,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
    )
    return p.returncode == 0, p.stdout.decode(errors="replace")


def sh(machine, command, data=b""):
    succeeded, output = attempt(machine, f"set -e; {command}", data)
    assert succeeded, f"{machine}: {command}\n{output}"
    return output


def until(machine, command):
    deadline = time.monotonic() + DEADLINE_S
    while time.monotonic() < deadline and not attempt(machine, command)[0]:
        time.sleep(0.2)
    return sh(machine, command)


def expect(what, machine, command, pattern):
    output = attempt(machine, command)[1]
    passed = bool(re.search(pattern, output, re.MULTILINE))
    report(what, passed, "" if passed else output[-600:])


def boot(machine):
    vm("up", machine, ADDRESSES[machine])
    until(machine, "systemctl is-system-running --wait | grep -E 'running|degraded'")


# ---- set-up ----


def prepare_machines():
    """Everything that is there before gossamer."""
    files = subprocess.check_output(["tar", "c", "-C", counterparts.guest_files(), "."])
    for m in ADDRESSES:
        boot(m)
        sh(m, "tar x -C /opt; chmod -R a+rX /opt", files)
        sh(m, f"rm -f /etc/resolv.conf; printf 'nameserver {ADDRESSES['c']}\\nsearch example\\n' >/etc/resolv.conf")
    sh(
        "c",
        f"""printf '%s\\n' no-resolv no-hosts local=/#/ host-record=files.example,{ADDRESSES["b"]} >/etc/dnsmasq.conf
                systemctl enable --now dnsmasq
                runuser -u postgres -- {POSTGRES}/initdb -A trust --no-sync /var/lib/postgresql/test""",
    )
    key = sh("a", "ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519; cat .ssh/id_ed25519.pub")
    sh(
        "b",
        """mkdir -p .ssh; cat >.ssh/authorized_keys; systemctl start ssh
               systemd-run -q python3 -m http.server -d /opt 8000""",
        key.encode(),
    )


def join_at_once(addresses, key):
    """Runs the same command on all machines at once, because each waits for the others."""
    command = f"umask 077; cat >gossip.key; gossamer install --join {','.join(addresses.values())} --key gossip.key"
    with concurrent.futures.ThreadPoolExecutor() as pool:
        return list(pool.map(lambda m: sh(m, f"{command} && rm gossip.key", key.encode()), addresses))


def install(package):
    """The commands of docs/install/linux.md."""
    for m in ADDRESSES:
        sh(m, "cat >gossamer.deb; apt-get install -y ./gossamer.deb", package.read_bytes())
    key = sh("a", "gossamer keys generate")
    join_at_once(ADDRESSES, key)
    for name, (machines, user, start, port, options) in SERVICES.items():
        unit = UNIT.format(user=user, start=start, instance=f"{name} 127.0.0.1:{port}", options=options)
        for m in machines:
            sh(m, f"cat >/etc/systemd/system/{name}.service; systemctl enable --now {name}", unit.encode())
    for m in ADDRESSES:
        expect(f"check on {m}", m, "gossamer check --wait 30s && echo passed", "^passed$")


# ---- the parts ----


def clients():
    for name, (command, pattern) in CLIENTS.items():
        expect(f"{name}, with resolv.conf", "a", command, pattern)
    sh(
        "a",
        f"""printf '[Resolve]\\nDNS={ADDRESSES["c"]}\\nDomains=example\\n' >/etc/systemd/resolved.conf
                systemctl start systemd-resolved; mv /etc/resolv.conf /root
                ln -s /run/systemd/resolve/stub-resolv.conf /etc/resolv.conf
                cp /etc/nsswitch.conf /root; sed -i 's/^hosts:.*/hosts: resolve [!UNAVAIL=return] dns/' /etc/nsswitch.conf""",
    )
    for name, (command, pattern) in CLIENTS.items():
        expect(f"{name}, with systemd-resolved", "a", command, pattern)
    sh("a", "systemctl stop systemd-resolved; mv /root/resolv.conf /root/nsswitch.conf /etc")


def counts():
    def at_service():
        return sum(int(sh(m, "curl -sS 127.0.0.1:8080/count")) for m in "bc")

    def in_stat():
        rows = json.loads(sh("a", "gossamer stat web -o json"))["stat"]
        return [sum(r["requests"] for r in rows if r["direction"] == d) for d in ("outbound", "inbound")]

    before = [at_service(), *in_stat()]
    outcomes = json.loads(sh("a", f"{APP} load 1000"))
    added = [now - then for now, then in zip([at_service(), *in_stat()], before)]
    report(
        "1,000 requests at the client, the service, and both sides of stat",
        outcomes == {"ok": 1000} and added == [1000] * 3,
        f"{outcomes} {added}",
    )


def disturbances():
    def restarted(unit):
        return f"""pid=$(systemctl show -P MainPID {unit}); kill -9 $pid
                   timeout {DEADLINE_S} sh -c "until systemctl is-active -q {unit} &&
                       [ \\$(systemctl show -P MainPID {unit}) != $pid ]; do sleep 0.1; done" """

    ports = "4143/tcp 4190/tcp 4190/udp 22/tcp 8000/tcp"
    steps = {
        "a reload of the node": "systemctl reload gossamer",
        "a restart of the capture unit": "systemctl restart gossamer-capture",
        "kill -9 of the capture unit": restarted("gossamer-capture"),
        "nft flush ruleset": "nft flush ruleset",
        "a reload of ufw": f"for p in {ports}; do ufw allow $p; done; ufw --force enable; ufw reload; ufw disable",
        "a reload of firewalld": f"""for p in {ports}; do firewall-offline-cmd --add-port=$p; done
                                     systemctl start firewalld; firewall-cmd --reload; systemctl stop firewalld""",
    }
    with subprocess.Popen(
        [HERE / "vm", "sh", "a", f"{APP} load"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as load:

        def judge(what):
            print(file=load.stdin, flush=True)
            outcomes = json.loads(load.stdout.readline())
            report(f"no request fails during {what}", list(outcomes) == ["ok"], outcomes)

        judge("normal operation")
        for what, command in steps.items():
            for m in "ab":  # the caller's machine, and a server's
                sh(m, command)
            judge(what)
        for i in range(20):
            sh("bc"[i % 2], "systemctl restart web")
        judge("20 deployments")
        load.communicate()


def example_unit():
    sh(
        "a",
        "sed s/web/shop/g >/etc/systemd/system/shop@.service",
        (HERE / "../../examples/deploy/web@.service").read_bytes(),
    )
    sh("a", "systemctl start shop@8081; systemctl start shop@8082; systemctl stop shop@8081")
    expect(
        "the unit of the how-to replaces an instance",
        "b",
        "curl -sS shop; gossamer endpoints shop",
        r'(?s)\A(?!.*:8081).*"service":"shop".*:8082',
    )
    sh("a", "systemctl stop shop@8082")


def outage():
    others = """set -e; ssh -o StrictHostKeyChecking=no files hostname; getent hosts files.example
                curl -sSm 10 files:8000/get.go >/dev/null; echo all work"""
    for what, begin, end in [
        ("frozen", "systemctl kill -s STOP gossamer", "systemctl kill -s CONT gossamer"),
        ("killed", "systemctl kill -s KILL gossamer; systemctl stop gossamer", "systemctl start gossamer"),
    ]:
        for m in "ab":
            sh(m, begin)
        expect(f"ssh, DNS and real addresses while the nodes are {what}", "a", others, "all work")
        for m in "ab":
            sh(m, end)
    until("a", "redis-cli -h cache ping | grep PONG")


def guard():
    direct = f"curl -sSm 10 {ADDRESSES['b']}:8080/"
    expect("without the guard, an instance can be reached past the mesh", "a", direct, HELLO)
    sh("b", "echo 'capture: { guard: true }' >>/etc/gossamer/gossamer.yaml; systemctl reload gossamer")
    until("a", f"! {direct}")
    expect(
        "with the guard, it is reached through the mesh",
        "a",
        "for i in $(seq 30); do curl -sS web; done",
        "hello from b",
    )
    sh("b", "systemctl kill -s KILL gossamer; systemctl stop gossamer")
    expect("the guard holds while the node is dead", "a", direct, "Failed to connect")
    sh("b", "systemctl start gossamer")
    until("a", "redis-cli -h cache ping | grep PONG")


def reboots():
    names = {m: sh(m, "grep gossamer /etc/hosts | sort") for m in "ab"}
    for what, command in [("a reboot", "down"), ("a power cut", "crash")]:
        for m in "ab":
            vm(command, m)
            boot(m)
            until(m, "curl -fsSm 5 web && redis-cli -h cache ping | grep PONG")
            after = sh(m, "grep gossamer /etc/hosts | sort")
            report(
                f"names and addresses on {m} are the same after {what}",
                after == names[m],
                "" if after == names[m] else after,
            )


def memory():
    pids = "$(systemctl show -P MainPID gossamer gossamer-capture)"
    kib = sum(
        map(int, re.findall(r"^Pss: +(\d+)", sh("c", f"for p in {pids}; do cat /proc/$p/smaps_rollup; done"), re.M))
    )
    report("the node and the capture process need less than 12 MiB", 0 < kib < 12 * 1024, f"{kib / 1024:.1f} MiB")


def main():
    parts = {f.__name__: f for f in (memory, clients, counts, disturbances, outage, guard, reboots, example_unit)}
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument("parts", nargs="*", metavar="PART", help=f"only these of: {' '.join(parts)}")
    p.add_argument("--package", type=pathlib.Path, required=True, help="from ./run deb")
    p.add_argument("--keep", action="store_true", help="leave the machines running, with gossamer installed")
    o = p.parse_args()
    if unknown := set(o.parts) - set(parts):
        p.error(f"there is no part '{unknown.pop()}'")
    with contextlib.ExitStack() as stack:
        vm("image", *PACKAGES)
        vm("clean")
        if not o.keep:
            stack.callback(vm, "clean")
        prepare_machines()
        before = {m: sh(m, STATE) for m in ADDRESSES}
        install(o.package)
        for name in o.parts or parts:
            parts[name]()
        for m in [] if o.keep else ADDRESSES:
            after = sh(m, f"apt-get purge -y gossamer >/dev/null 2>&1; {STATE}")
            report(
                f"after a purge, {m} has its former hosts file, routes and rules",
                after == before[m],
                "" if after == before[m] else after,
            )
    print(f"{sum(results)} passed, {results.count(False)} failed")
    return 0 if all(results) else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except counterparts.Missing as e:
        print(f"skipped: {e}")
        sys.exit(SKIPPED)
