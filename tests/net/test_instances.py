"""Instances come and go without a reload, and callers are identified by their cgroup."""
import concurrent.futures
import contextlib
import os
import socket
import subprocess
import sys
import threading

import pytest

from lib.addresses import new_address
from lib.gossamer import cli, manifest
from lib.wait import BIN, DEADLINE_S, wait_for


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
    assert "status 500" in n.cli("register", "bad", old.address, "--health", "/status/500", "--timeout", "1s", code=4)[1]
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


def socket_in(cgroup):
    """A TCP socket that a process in this cgroup has created."""
    cgroup.mkdir(parents=True, exist_ok=True)
    here, there = socket.socketpair()
    script = ("import socket, sys; open(sys.argv[1], 'w').write('0'); s = socket.socket();"
              "socket.send_fds(socket.socket(fileno=0), [b'x'], [s.fileno()])")
    with here, there:
        subprocess.run([sys.executable, "-Sc", script, cgroup / "cgroup.procs"], stdin=there, check=True, timeout=DEADLINE_S)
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
        mesh.apply(n, manifest("AuthorizationPolicy", "a", {"rules": [{"from": [{"source": {"principals": principals}}]}]}))
        want = {"pay.service": 200, "shop.service": 403, "backup.service/child": 200, "box/report": 200,
                "user@1000.service/backup.service": 403}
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
        subprocess.run(["sh", "-c", script, "sh", BIN, "register", "web", "%s:%d" % address, "--socket", n.socket],
                       check=True, timeout=DEADLINE_S)
