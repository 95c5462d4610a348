"""Instances come and go without a reload, and callers are identified by their cgroup."""

import base64
import concurrent.futures
import contextlib
import ctypes
import http.client
import http.server
import json
import os
import pathlib
import select
import signal
import socket
import subprocess
import sys
import threading
import urllib.parse

import pytest

from lib.addresses import new_address
from lib.gossamer import cli, manifest, service
from lib.http1 import request
from lib.wait import BIN, DEADLINE_S, environment, wait_for


def test_deployments_fail_no_request(mesh):
    """The only instance is replaced four times, and killed as soon as `deregister` returns."""
    a, b = mesh.node(), mesh.node()
    apps, done = [mesh.app("blue"), mesh.app("green")], threading.Event()

    def load(node):
        statuses = []
        with node.client() as c:
            while not done.is_set():
                statuses.append(c.ask("POST", "/echo", host="web", body=b"x").status)
        return statuses

    assert "confirmed by 2 of 2" in a.cli("register", "web", apps[0].address, "--health", "/healthz")[0]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        loads = [pool.submit(load, n) for n in (a, b)]
        try:
            for i in range(4):
                old, new = apps[i % 2], apps[1 - i % 2]
                a.cli("register", "web", new.address, "--health", "/healthz", "--label", f"version=v{i}")
                if i == 2:
                    a.take_over()
                a.cli("deregister", "web", old.address)
                old.stop()
                assert b.states("web") == {new.address: "healthy"}
                old.start()
        finally:
            done.set()
    assert [set(f.result()) for f in loads] == [{200}, {200}]


def test_commands_work_while_the_node_is_stopped(mesh):
    n, old, new = mesh.node(namespace="shop"), mesh.app("old"), mesh.app("new")
    n.cli("register", "web", old.address, "--port", "81")
    assert (
        "status 500" in n.cli("register", "bad", old.address, "--health", "/status/500", "--timeout", "1s", code=4)[1]
    )
    assert "proxy.outbound" in n.cli("register", "web", "%s:%d" % n.outbound, code=1)[1]
    assert f"instances at {old.address} on node n1" in n.cli("deregister", "web", new.address)[1]
    n.cli("register", "job", "--uid", "nobody")
    checks = old.health_checks
    old.healthy = False
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waiting = pool.submit(n.cli, "register", "sick", old.address, "--health", "/healthz")
        wait_for("its checks to fail", lambda: old.health_checks > checks + 1)
        n.stop()
    assert "not healthy so far" in waiting.result()[1]
    assert "warning" in n.cli("deregister", "web", old.address)[1]
    assert n.json("register", "web", new.address)["state"] == "saved"
    n.cli("register", "web", "nowhere", code=1)
    cli("register", "web", new.address, "--socket", n.socket + ".misspelt", code=3)
    n.start()
    wait_for("the new instance", lambda: n.states("web") == {new.address: "healthy"})


@pytest.mark.parametrize("attack", [None, "note", "link as note", "link in state_dir", "link as state_dir"])
def test_root_does_not_write_where_the_user_of_a_stopped_node_points(mesh, attack, monkeypatch):
    """Units run `register` as root. Only `home` and its contents belong to the node's user."""
    home, victim = mesh.folder / "home", mesh.folder / "victim"
    state, sock = home / "state", (home if attack in ("note", "link as note") else mesh.folder) / "admin.sock"
    note = sock.with_suffix(".sock.node")
    for folder in mesh.folder, home, victim:
        folder.mkdir(exist_ok=True)
        folder.chmod(0o755)
    if attack == "link as note":
        note.symlink_to(mesh.folder / "note of root")
    note.write_text(f"state_dir: {victim if note.parent == home else state}\n")
    note.chmod(0o644)
    if attack == "link as state_dir":
        state.symlink_to(victim)
    else:
        state.mkdir()
    if attack == "link in state_dir":
        (state / "registered").symlink_to(victim)
    try:
        for path in home, *home.iterdir():
            os.lchown(path, 4242, 4242)
    except OSError:
        pytest.skip("this user cannot give files to another: the privileges of `register` were not tested")

    monkeypatch.setenv("LSAN_OPTIONS", "detect_leaks=0")  # it cannot attach to a process that has changed its user
    cli("register", "web", "127.0.0.1:9001", "--socket", str(sock), code=3 if attack else 0)
    assert not list(victim.iterdir())
    assert attack or {(f.stat().st_uid, f.stat().st_gid) for f in state.rglob("*")} == {(4242, 4242)}


def test_files_in_services_d(mesh):
    n, app = mesh.node(), mesh.app("a")
    file = n.folder / "services.d" / "web.yaml"
    file.parent.mkdir()
    file.write_text(f"services:\n- name: web\n  instances: [{{ address: '{app.address}' }}]\n")
    wait_for("the instance", lambda: n.states("web") == {app.address: "healthy"})
    file.write_text("services:\n- name: web\n  port: eighty\n")
    (file.parent / "db.conf").touch()
    findings = n.cli("check", "--pre", "-c", str(n.file), code=1)[0]
    assert "web.yaml:3:9" in findings and "db.conf is ignored" in findings
    n.signal("HUP")
    wait_for("the report", lambda: any("web.yaml:3:9" in r["why"] for r in n.logged("services.rejected")))
    assert n.ask(host="web").status == 200
    file.parent.rename(n.folder / "gone")
    wait_for("the end of the service", lambda: n.ask(host="web").status != 200)
    assert "No such file" not in str(n.logged("services.rejected"))


def socket_in(cgroup):
    """A TCP socket that a process in this cgroup has created."""
    cgroup.mkdir(parents=True, exist_ok=True)
    here, there = socket.socketpair()
    script = (
        "import socket, sys; open(sys.argv[1], 'w').write('0'); s = socket.socket();"
        "socket.send_fds(socket.socket(fileno=0), [b'x'], [s.fileno()])"
    )
    with here, there:
        subprocess.run(
            [sys.executable, "-Sc", script, cgroup / "cgroup.procs"], stdin=there, check=True, timeout=DEADLINE_S
        )
        return socket.socket(fileno=socket.recv_fds(here, 1, 1)[1][0])


def test_callers_of_one_user_are_told_apart(mesh, cgroup):
    n, host = mesh.node(), new_address()

    def status_from(unit, uid=0, remove=False):
        with socket_in(cgroup / unit) as s:
            os.fchown(s.fileno(), uid, 0)
            if remove:
                (cgroup / unit).rmdir()
            s.settimeout(DEADLINE_S)
            s.connect(n.outbound)
            s.sendall(b"GET / HTTP/1.1\r\nHost: target\r\n\r\n")
            return int(s.makefile("rb").readline().split()[1])

    n.cli("register", "target", mesh.app("target").address)
    n.cli("register", "backup", "--cgroup", "backup.service")
    n.cli("register", "report", "--cgroup", f"/{cgroup.name}/box/report")
    with contextlib.ExitStack() as stack:
        for port, name in enumerate(("pay", "shop"), 9001):
            listener = stack.enter_context(socket_in(cgroup / f"{name}.service"))
            listener.bind((host, port))
            listener.listen(1000)
            n.cli("register", name, f"{host}:{port}")
        principals = [f"cluster.local/ns/default/sa/{name}" for name in ("pay", "backup", "report")]
        mesh.apply(
            n, manifest("AuthorizationPolicy", "a", {"rules": [{"from": [{"source": {"principals": principals}}]}]})
        )
        want = {
            "pay.service": 200,
            "shop.service": 403,
            "backup.service/child": 200,
            "box/report": 200,
            "user@1000.service/backup.service": 403,
        }
        assert {unit: status_from(unit) for unit in want} == want

        rules = [{"from": [{"source": {"principals": principals[1:]}}]}]
        mesh.apply(n, manifest("AuthorizationPolicy", "a", {"action": "DENY", "rules": rules}))
        os.chown(cgroup / "backup.service", 4242, 0)  # as with Delegate=
        for i in range(1100):
            (cgroup / "backup.service" / str(i)).mkdir()
        assert status_from("backup.service/hidden", uid=4242, remove=True) == 403
        assert status_from("box/other", uid=4243) == 200


def test_strangers_get_no_request(mesh, cgroup):
    """Another user whose socket is bound to a device, and the same user in another unit."""
    n, address = mesh.node(), (new_address(), 9001)

    def listener(unit, uid, device=b""):
        s = socket_in(cgroup / unit)
        os.fchown(s.fileno(), uid, 0)
        s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        s.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, device)
        s.bind(address)
        s.listen(1000)
        return s

    with listener("web.service", 4242):
        n.cli("register", "web", "%s:%d" % address)
    for stranger in ("web.service", 4243, b"lo"), ("other.service", 4242):
        with listener(*stranger):
            assert n.ask(host="web").status == 503
    with listener("other.service", 4242):  # the command in ExecStartPost= of that unit
        script = f'echo 0 > {cgroup}/other.service/cgroup.procs && MAINPID=1 exec "$@"'
        subprocess.run(
            ["sh", "-c", script, "sh", BIN, "register", "web", "%s:%d" % address, "--socket", n.socket],
            check=True,
            timeout=DEADLINE_S,
        )


# ---- gossamer exec ----

# Prints its proxy, and runs until its input ends. With a port, it is an agent that makes two calls for each request.
COMMAND = """
import http.server, os, sys, threading, urllib.request
class Agent(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        for path in ("/hold", "/echo"):
            urllib.request.urlopen("http://tools" + path).read()
        self.send_response(204)
        self.end_headers()
    def do_HEAD(self):
        self.send_response_only(204)
        self.end_headers()
if sys.argv[1:]:
    server = http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Agent)
    threading.Thread(target=server.serve_forever, daemon=True).start()
print(os.environ["http_proxy"], flush=True)
sys.stdin.read()
"""


@contextlib.contextmanager
def command(node, name, *options, port=None):
    """A running `gossamer exec`. Its .login is the header that carries its credential."""
    argv = [
        BIN,
        "exec",
        "--socket",
        node.socket,
        "--as",
        name,
        *options,
        *(["--port", str(port)] if port else []),
        sys.executable,
        "-c",
        COMMAND,
        *([str(port)] if port else []),
    ]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=environment()) as p:
        url = urllib.parse.urlsplit(p.stdout.readline().strip())
        p.password, p.token = url.password, base64.b64encode(f"{url.username}:{url.password}".encode()).decode()
        p.login = [("Proxy-Authorization", "Basic " + p.token)]
        p.proxy = (url.hostname, url.port)
        yield p


def principal(app):
    return app.requests[-1].get("x-forwarded-client-cert").rpartition("cluster.local/")[2]


def test_exec_says_when_its_program_is_ready(mesh):
    n = mesh.node()
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = str(free.getsockname()[1])
    server = sys.executable, "-m", "http.server", "--bind", "127.0.0.1", "--directory", n.state.parent, port
    argv = [BIN, "exec", "--socket", n.socket, "--as", "web", "--port", port, *server]
    with subprocess.Popen(argv, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True, env=environment()) as p:
        try:
            assert any(f"web is ready on port {port}" in line for line in p.stderr)
            assert n.ask(host="web").status == 200
        finally:
            p.terminate()


def test_exec_gives_an_identity_while_the_command_runs(mesh):
    tools = mesh.app("tools")
    n = mesh.node([service("tools", v1=tools), {**service("billing"), "identity": {"service_account": "money"}}])

    def caller(client, fields=()):
        status = client.ask("GET", "/echo", host="tools", fields=fields).status
        return principal(tools) if status == 200 else status

    with (
        command(n, "triage") as first,
        command(n, "triage") as second,
        command(n, "billing") as billing,
        n.client() as c,
        n.client() as tunnel,
    ):
        assert (
            tunnel.send(request("CONNECT", "tools:80", host="tools:80", fields=first.login)).response_head().status
            == 200
        )
        learned = caller(c)
        assert [
            caller(c, first.login),
            caller(c, billing.login),
            caller(c),
            caller(c, [("Proxy-Authorization", "Basic eDp5")]),
        ] == ["ns/default/sa/triage", "ns/default/sa/money", learned, learned]
        n.take_over()
        assert n.retired[-1].wait(DEADLINE_S) == 0
        assert caller(tunnel) == caller(c, first.login) == "ns/default/sa/triage"
        first.stdin.close()
        assert first.wait(DEADLINE_S) == 0
        wait_for("the end of the credential", lambda: caller(tunnel) == 403)
        n.stop()
        billing.kill()
        assert billing.stdout.read() == ""  # the command has ended, too
        n.start()
        with n.client() as again:
            wait_for("the instance", lambda: caller(again, second.login) == "ns/default/sa/triage")
            assert caller(again, billing.login) == 403
            second.kill()
            wait_for("the end of the credential", lambda: caller(again, second.login) == 403)
    assert not list((n.state / "registered").iterdir())
    seen = n.cli("why", "-o", "json")[0] + n.log_file.read_text() + str([r.fields for r in tools.requests])
    assert "gossamer exec" in seen and not [
        p for p in (first, second, billing) if p.password in seen or p.token in seen
    ]


def status_of(connection):
    connection.request("GET", "http://tools/echo")
    with connection.getresponse() as response:
        response.read()
        return response.status


def test_localhost_is_also_the_loopback_of_ipv6(mesh):
    class Server(http.server.ThreadingHTTPServer):
        address_family = socket.AF_INET6

    try:
        server = Server(("::1", 0), http.server.BaseHTTPRequestHandler)  # it responds with 501
    except OSError:
        pytest.skip("this machine has no IPv6")
    port = server.server_address[1]
    threading.Thread(target=server.serve_forever, daemon=True).start()
    n = mesh.node(start=False)
    n.config["services"] = [{"name": "web", "instances": [{"address": f"localhost:{port}"}]}]
    n.write()
    n.start()
    with server:
        wait_for("the instance", lambda: n.ask(host="web").status == 501)
        if os.geteuid() == 0:
            os.fchown(server.fileno(), 4242, 0)
            wait_for("the finding", lambda: "(user 4242, not 0)" in json.dumps(n.api("GET", "check")))
            assert n.ask(host="web").status == 503
        server.shutdown()


def test_the_port_of_exec_needs_no_credential(mesh):
    tools = mesh.app("tools")
    n = mesh.node([service("tools", v1=tools)])

    def is_closed():
        with socket.socket() as s:
            return s.connect_ex(p.proxy) != 0

    with command(n, "triage") as p, contextlib.ExitStack() as stack:
        kept, tunnel, new, last = [
            stack.enter_context(contextlib.closing(http.client.HTTPConnection(*p.proxy, timeout=DEADLINE_S)))
            for _ in range(4)
        ]
        tunnel.set_tunnel("tools", 80)

        def callers(*connections):
            return {(status_of(c), principal(tools)) for c in connections}

        assert callers(kept, tunnel) == {(200, "ns/default/sa/triage")}
        n.take_over()
        assert n.retired[-1].wait(DEADLINE_S) == 0
        assert callers(kept, tunnel, new) == {(200, "ns/default/sa/triage")}
        # The node has the command's user, so a tunnel would give any of its clients the command's name.
        with n.client() as c:
            assert c.send(request("CONNECT", "%s:%d" % p.proxy, host="%s:%d" % p.proxy)).response_head().status == 508
        n.stop()
        n.start()
        wait_for("the instance", lambda: n.ask("GET", "/echo", host="tools").status == 200)
        assert callers(last) == {(200, "ns/default/sa/triage")}
        p.kill()
        wait_for("the end of the port", is_closed)
        wait_for("the end of the identity", lambda: status_of(last) == 403)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_another_user_can_neither_use_nor_borrow_the_port_of_exec(mesh):
    n = mesh.node([service("tools", v1=mesh.app("tools"))])
    script = """import os, socket, sys
os.setuid(int(sys.argv[1]))
port, lender = socket.socket(), socket.socket(socket.AF_UNIX)
port.connect(("127.0.0.1", int(sys.argv[2])))
port.send(b"GET http://tools/echo HTTP/1.1\\r\\nHost: tools\\r\\n\\r\\n")
lender.connect(f"\\0gossamer-port-{sys.argv[3]}".ljust(108, "\\0"))
print(int(port.recv(99).split()[1]), len(lender.recvmsg(8, 99)[1]))"""
    with command(n, "triage") as p:
        (file,) = (n.state / "registered").iterdir()
        rest = [str(p.proxy[1]), json.loads(file.read_text())["exec"]["lease"]]
        assert [
            subprocess.check_output([sys.executable, "-Sc", script, uid, *rest], timeout=DEADLINE_S)
            for uid in ("0", "65534")
        ] == [b"200 1\n", b"403 0\n"]


@contextlib.contextmanager
def frozen_worker(node):
    """Stops only the thread of the first worker."""
    seize, interrupt, detach, any_thread = 0x4206, 0x4207, 17, 0x40000000
    ptrace = ctypes.CDLL(None).ptrace
    (thread,) = (
        int(t.name)
        for t in pathlib.Path(f"/proc/{node.process.pid}/task").iterdir()
        if "worker0" in (t / "comm").read_text()
    )
    if ptrace(seize, thread, None, None) != 0:
        pytest.skip("needs ptrace")
    try:
        ptrace(interrupt, thread, None, None)
        os.waitpid(thread, any_thread)
        yield
    finally:
        ptrace(detach, thread, None, None)


def test_the_port_of_exec_is_confirmed_only_once_no_tunnel_leads_there(mesh):
    n = mesh.node(proxy={"workers": 2})
    with (
        command(n, "triage"),
        socket.create_server(("127.0.0.1", 0)) as port,
        n.client() as tunnel,
        socket.socket(socket.AF_UNIX) as api,
    ):
        address = "%s:%d" % port.getsockname()
        assert tunnel.send(request("CONNECT", address, host=address)).response_head().status == 200
        (file,) = (n.state / "registered").iterdir()
        registration = json.loads(file.read_text())
        registration["exec"]["port"] = port.getsockname()[1]
        api.settimeout(DEADLINE_S)
        api.connect(n.socket)
        with frozen_worker(n):
            api.sendall(
                request("POST", "/api/v1/register?wait=0ms", "localhost", body=json.dumps(registration).encode())
            )
            wait_for("the file", lambda: json.loads(file.read_text()) == registration)
            n.cli("register", "later", "--uid", "4321", "--no-wait")  # registrations are handled in order
            assert not select.select([api], [], [], 0)[0]
        assert api.recv(99).startswith(b"HTTP/1.1 200")
        with pytest.raises(ConnectionResetError):
            tunnel.sock.recv(1)


def test_exec_prepares_java_and_warns_of_an_old_node_js(mesh, tmp_path):
    n = mesh.node()
    prefix = ["exec", "--socket", n.socket, "--as", "a"]
    env = environment(
        JAVA_TOOL_OPTIONS="-Down=1 -Dhttp.proxyPort=4140",
        no_proxy="3x.example,.corp,a b",
        PATH=f"{tmp_path}:{os.environ['PATH']}",
    )
    url, *options = cli(*prefix, BIN, *prefix, "printenv", "https_proxy", "JAVA_TOOL_OPTIONS", env=env)[0].split()
    java = dict(option[2:].split("=") for option in options)
    assert java["http.proxyPort"] == java["https.proxyPort"] == url.rpartition(":")[2]
    assert java["own"] == "1" and "|3x.example|*.3x.example|*.corp|localhost" in java["http.nonProxyHosts"]
    company = {**env, "JAVA_TOOL_OPTIONS": f"-Dhttps.proxyHost=127.0.0.1 -Dhttps.proxyPort={n.outbound[1]}0"}
    assert cli(*prefix, "printenv", "JAVA_TOOL_OPTIONS", env=company)[0].count("https.proxyPort") == 1
    assert "remove -Dhttp.proxyPort" in cli(*prefix, "true", "-Dhttp.proxyPort=4140")[1]
    for name, text in ("node", "#!/bin/sh\necho $V\n"), ("npx", "#!/usr/bin/env node\n"):
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o755)
        assert [
            "ignores the proxy" in cli(*prefix, name, env={**env, "V": v})[1]
            for v in ("v22.20.0", "v22.21.0", "v24.0.0")
        ] == [True, False, False]


def test_the_instance_of_exec_leaves_gracefully(mesh):
    tools = mesh.app("tools")
    n = mesh.node([service("tools", v1=tools)])
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    n.ask("GET", "/echo", host="tools")
    learned = principal(tools)
    with command(n, "triage", "--label", "version=v2", port=port) as p, concurrent.futures.ThreadPoolExecutor() as pool:
        mesh.wait_endpoints("triage", {f"127.0.0.1:{port}": "healthy"})
        n.ask("GET", "/echo", host="tools")
        assert principal(tools) == learned
        assert (
            "registered already"
            in cli("exec", "--socket", n.socket, "--as", "triage", "--port", str(port), "true", code=125)[1]
        )
        task = pool.submit(n.ask, "GET", "/", host="triage")
        try:
            wait_for("its call", lambda: "/hold" in tools.targets())
            p.terminate()
            wait_for("it to leave", lambda: not n.states("triage"))
        finally:
            tools.release()
        assert (task.result().status, principal(tools), p.wait(DEADLINE_S)) == (
            204,
            "ns/default/sa/triage",
            -signal.SIGTERM,
        )


def test_exec_runs_a_command_as_env_does(mesh):
    n = mesh.node(
        [{**service("backup"), "identity": {"uid": 4242}}, {**service("job"), "identity": {"cgroup": "job.service"}}]
    )

    def run(name, *argv, code=0, **variables):
        return cli("exec", "--socket", n.socket, "--as", name, *argv, code=code, env=environment(**variables))

    assert run("a", "sh", "-c", 'echo "[$1]$2"; exit 7', "sh", "", "--help", code=7)[0] == "[]--help\n"
    run("a", "/no/such/file", code=127)
    assert "user 4242" in run("backup", "true", code=125)[1]
    assert "job.service" in run("job", "true", code=125)[1]
    assert run(
        "a",
        "printenv",
        "HTTPS_PROXY",
        "NO_PROXY",
        HTTPS_PROXY="http://corporate:3128",
        no_proxy="*, .corp",
        NO_PROXY="localhost",
    )[0].split() == ["http://corporate:3128", ".corp,localhost,127.0.0.1"]


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_another_user_cannot_keep_the_registration_of_exec(mesh):
    n = mesh.node()
    with command(n, "triage") as p:
        (file,) = (n.state / "registered").iterdir()
        lease = json.loads(file.read_text())["exec"]
        n.stop()
        p.kill()
        assert p.stdout.read() == ""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as name, socket.socket() as port:
        os.fchown(port.fileno(), 65534, 65534)
        name.bind(f"\0gossamer-exec-{lease['lease']}")
        port.bind(("127.0.0.1", lease.get("port", 0)))
        port.listen()
        n.start()
        wait_for("the end of the registration", lambda: not file.exists())


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_the_credential_of_exec_is_refused_for_another_user(mesh):
    n = mesh.node([service("tools", v1=mesh.app("tools"))])
    call = "import os, urllib.request as u; u.urlopen('http://tools/echo'); print('ok'); os.setuid(65534); u.urlopen('http://tools/echo')"
    out, error = cli("exec", "--socket", n.socket, "--as", "a", sys.executable, "-c", call, code=1)
    assert out == "ok\n" and "403" in error


def test_a_health_check_names_its_good_statuses(mesh):
    app, n = mesh.app("standby"), mesh.node()
    for status, good, state in (303, [], "healthy"), (303, [200], "unhealthy"), (429, [200, 429], "healthy"):
        app.raw = b"HTTP/1.1 %d S\r\nContent-Length: 0\r\n\r\n" % status
        check = {"http": "/raw", "interval": "100ms", "timeout": "5m", **({"status": good} if good else {})}
        assert n.request("POST", "/api/v1/register?wait=0ms", json.dumps(service("web", check, v1=app)))[0] == 200
        mesh.wait_endpoints("web", {app.address: state})
    options = "--health", "/raw", "--health-status", "200", "--health-status", "429"
    n.cli("register", "other", app.address, *options)
    assert (
        '"status":["200","429"]'
        in cli(
            "exec",
            "--socket",
            n.socket,
            "--as",
            "third",
            "--port",
            "1",
            *options,
            "grep",
            "-rh",
            "third",
            str(n.state / "registered"),
        )[0]
    )
