"""A node from its start to its end: what it refuses to start with, reload, stop, and its state on disk."""

import json
import os
import pathlib
import re
import resource
import socket

import pytest

from lib.addresses import new_address
from lib.gossamer import cli, note, routes, service, subsets, write_key
from lib.http1 import Client, Cut, head, request
from lib.wait import environment, wait_for

# ---- start ----


@pytest.mark.parametrize(
    "section, key", [("proxy", "outbound"), ("proxy", "inbound"), ("admin", "listen"), ("gossip", "bind")]
)
def test_a_port_in_use_is_reported_with_its_owner(mesh, section, key):
    first = mesh.node()
    port = int(first.config[section][key].rsplit(":", 1)[1])
    others = [socket.create_server((new_address(), port)) for _ in range(8)]  # same port, other addresses
    second = mesh.node(start=False, **{section: {key: first.config[section][key]}})
    second.spawn().wait(1)
    # The sandbox hides the process, so the node names its user, and a command that shows more.
    owner = f"used by (pid {first.process.pid}|a process of user {os.geteuid()}; .* ss -ltnp sport = :{port})"
    assert re.search(owner, second.tail()) and first.config[section][key] in second.tail()
    assert f"change {section}.{key}" in second.tail()
    for listener in others:
        listener.close()
    assert re.search(owner, " ".join(cli("check", "--pre", "-c", str(second.file), code=1)[0].split()))


def test_a_missing_address_is_not_blamed_on_its_port(mesh):
    node = mesh.node(start=False, services=[{"name": "ci", "outbound": "192.0.2.1:5001"}])
    node.spawn().wait(1)
    assert "this machine does not have that address, so correct services[].outbound" in node.tail()


def test_a_state_folder_in_use_is_reported_with_its_owner(mesh):
    first = mesh.node()
    second = mesh.node(start=False, state_dir=str(first.state))
    second.spawn().wait(1)
    assert f"pid {first.process.pid}" in second.tail() and str(first.state) in second.tail()


def test_check_before_and_after_the_start(mesh):
    n = mesh.node([service("tools", v1=mesh.app("a"))], start=False)
    cli("check", "--pre", "-c", str(n.file))
    assert not n.state.exists()
    cli("check", "-c", str(n.file), code=3)
    cli("check", "-c", str(n.file), "--wait", "10ms", code=4)
    n.start()
    cli("check", "-c", str(n.file), "--wait", "60s")
    doc = json.loads(cli("check", "-c", str(n.file), "-o", "json")[0])
    assert doc["node"]["state"] == "ready" and "error" not in {x["result"] for x in doc["check"]}
    assert "is running" in cli("check", "--pre", "-c", str(n.file))[0]
    cli("check", "--pre", "-c", str(n.file), "--set", f"state_dir={n.state}2", code=1)  # another node
    cli("check", "--pre", "-c", str(n.file), "--set", f"admin.listen={mesh.apps[0].address}", code=1)


def test_an_ordinary_file_is_not_replaced_by_the_socket(mesh):
    n = mesh.node(start=False)
    path = pathlib.Path(n.socket)
    path.parent.mkdir()
    path.write_text("precious")
    n.spawn().wait(1)
    assert path.read_text() == "precious"


def test_the_environment_overrides_the_file(mesh):
    n = mesh.node([service("tools", v1=mesh.app("a"))], env={"GOSSAMER_TIMEOUTS_RESPONSE": "100ms"})
    assert n.ask("POST", "/silent", body=b"x").status == 504


def test_one_thread(mesh):
    n = mesh.node([service("tools", v1=mesh.app("a"))], args=["--threads", "1"])
    assert n.ask().status == 200
    tasks = pathlib.Path(f"/proc/{n.process.pid}/task").iterdir()
    assert not {(t / "comm").read_text() for t in tasks} & {"worker0\n", "gossip\n"}


def test_a_service_with_its_own_outbound_port(mesh):
    """Requests there are those of this service."""
    n = mesh.node(start=False)
    s = {**service("tools", v1=mesh.app("a")), "outbound": f"{n.host}:5150"}
    n.config["services"] = [s]
    n.write()
    n.start()
    mesh.wait_endpoints("tools", {s["instances"][0]["address"]: "healthy"})
    with Client((n.host, 5150)) as c:
        assert c.ask().body == b"a"


def test_a_node_without_a_proxy(mesh):
    """It only gossips."""
    n = mesh.node(proxy={"mode": "off", "outbound": None, "inbound": None})
    for address in (n.outbound, n.inbound):
        with pytest.raises(ConnectionRefusedError):
            Client(address)
    assert n.json("services") == {"missing": [], "services": []}


def test_the_log_as_text(mesh):
    n = mesh.node(start=False, log={"format": "text"})
    n.start()
    assert re.search(r"^\d{4}-\S+Z INFO  node.ready node=n1 ", n.tail(), re.M)


def test_the_socket_named_by_the_environment(mesh):
    n = mesh.node()
    assert "n1" in cli("members", env=environment(GOSSAMER_SOCKET=n.socket))[0]


def test_systemd_is_notified(mesh):
    path = str(mesh.folder / "notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as s:
        s.bind(path)
        s.settimeout(60)

        def wait(word):
            while word not in s.recv(4096).decode().split("\n"):
                pass

        n = mesh.node(start=False, env={"NOTIFY_SOCKET": path}).spawn()
        wait("READY=1")
        n.signal("HUP")
        wait("RELOADING=1")
        wait("READY=1")
        n.signal("TERM")
        wait("STOPPING=1")
        n.wait()


# ---- reload ----


def reload(n, result="applied"):
    before = n.counter("gossamer_config_reloads_total", result=result)
    n.signal("HUP")
    wait_for(
        f"the reload to be {result}", lambda: n.counter("gossamer_config_reloads_total", result=result) == before + 1
    )


def test_reload_adds_and_removes_services(mesh):
    a, b = mesh.app("a"), mesh.app("b")
    n = mesh.node([service("old", v1=a)])
    n.config["services"] = [service("new", v1=b)]
    n.write()
    reload(n)
    mesh.wait_endpoints("new", {b.address: "healthy"})
    assert n.ask(host="new").body == b"b"
    wait_for("the old one to be gone", lambda: n.logged("config.settled"))
    assert n.ask(host="old").status == 404


def test_a_removed_instance_finishes_its_requests(mesh):
    a = mesh.app("a")
    n = mesh.node([service("tools", v1=a)])
    with n.client() as c:
        c.send(request(target="/hold"))
        wait_for("the request", lambda: a.requests)
        n.config["services"] = []
        n.write()
        reload(n)
        a.release()
        assert c.response().body == b"a"


def test_reload_takes_all_or_nothing(mesh):
    a, b = mesh.app("a"), mesh.app("b")
    n = mesh.node([service("tools", v1=a)])
    n.config.update(services=[service("tools", v1=b)], zone="z")  # a zone needs a restart
    n.write()
    reload(n, "rejected")
    (error,) = n.api("GET", "config")["reload"]["errors"]
    assert (error["code"], error["field"], error["file"]) == ("GS0022", "zone", str(n.file))
    n.file.write_text("services: [\n")
    reload(n, "rejected")
    assert n.ask().body == b"a"
    cli("check", "-c", str(n.file), "--socket", n.socket, code=1)


def test_the_command_reload_reports_the_result(mesh):
    n = mesh.node([service("tools", v1=mesh.app("a"))])
    assert "no setting has changed" in n.cli("reload")[0]
    n.config["services"] = [service("tools", v1=mesh.app("b"))]
    n.write()
    assert n.cli("reload")[0] == f"reloaded {n.file}\n"
    wait_for("the new instance", lambda: n.ask().body == b"b")
    n.file.write_text("services: [\n")
    out, err = n.cli("reload", code=1)
    assert out == "" and f"{n.file}:" in err and "former configuration" in err


def test_the_log_level(mesh):
    n = mesh.node()
    n.cli("debug", "log", "error")
    mesh.apply(n, note("quiet", "x"))
    n.cli("debug", "log", "--reset")
    mesh.apply(n, note("loud", "x"))
    assert [e["name"] for e in n.logged("note.arrived")] == ["loud"]
    n.cli("debug", "log", "debug", "--for", "10m")
    assert n.json("debug", "log")["log"][0]["level"] == "debug"


# ---- stop ----


def test_sigterm_finishes_requests(mesh):
    a = mesh.app("a")
    n = mesh.node([service("tools", v1=a)])
    with n.client() as held, n.client() as half, n.client() as sending, n.client() as idle:
        held.send(request(target="/hold"))
        half.send(request(target="/half")).response_head()
        sending.send(head("POST /echo HTTP/1.1", [("Host", "tools"), ("Content-Length", 4)]) + b"ab")
        wait_for("three requests", lambda: len(a.requests) == 3)
        n.signal("TERM")
        wait_for("it is not ready", lambda: n.request("GET", "/ready", tcp=True)[0] == 503)
        assert n.request("GET", "/live", tcp=True)[0] == 200
        n.api("POST", "apply", note("a", "b"), 503)
        assert idle.until_closed() == b""
        wait_for("new clients to be served", lambda: served(n))
        a.release()
        m = held.response()
        assert m.body == b"a" and not m.keeps
        assert half.take(10) == b"0123456789"
        assert sending.send(b"cd").response().status == 200
    n.wait()


def test_a_second_sigterm_cuts_them(mesh):
    a = mesh.app("a")
    n = mesh.node([service("tools", v1=a)])
    with n.client() as c:
        c.send(request(target="/half")).response_head()
        n.signal("TERM")
        wait_for("it is not ready", lambda: n.request("GET", "/ready")[0] == 503)
        n.signal("TERM")
        with pytest.raises(Cut):
            c.take(10)
    n.wait()


def test_the_drain_timeout_cuts_them(mesh):
    n = mesh.node([service("tools", v1=mesh.app("a"))], timeouts={"drain": "100ms"})
    with n.client() as c:
        c.send(request(target="/half")).response_head()
        n.stop()
        with pytest.raises(Cut):
            c.take(10)


@pytest.mark.parametrize("is_busy", [False, True])
def test_leave_says_if_it_has_cut_a_request(mesh, is_busy):
    n = mesh.node([service("tools", v1=mesh.app("a"))], timeouts={"drain": "100ms"} if is_busy else {})
    with n.client() as c:
        c.send(request(target="/half")).response_head() if is_busy else c.ask()
        assert ("outlasted timeouts.drain" in n.cli("node", "leave")[0]) == is_busy
    n.wait()


# ---- state ----


def test_policy_survives_kill_9(mesh):
    n = mesh.node([service("tools", v1=mesh.app("a"), v2=mesh.app("b"))])
    mesh.apply(n, subsets("tools", "v1", "v2"), routes("tools", v1=1))
    for version, body in (("v2", b"b"), ("v1", b"a")):
        n.cli("split", "tools", f"{version}=100")
        n.kill()
        n.start()
        mesh.wait_endpoints("tools", {a.address: "healthy" for a in mesh.apps})
        assert {n.ask().body for _ in range(10)} == {body}


def expect_closed(n):
    """Start a lone node. With its policy, it would be ready as soon as it has started."""
    before = len(n.logged("node.started"))
    n.spawn()
    wait_for("the start", lambda: len(n.logged("node.started")) > before)
    assert not n.is_ready() and "gossamer node open" in n.cli("check", code=1)[0]


def test_a_node_that_lost_its_policy_stays_closed(mesh):
    n = mesh.node()
    n.stop()
    n.state.joinpath("mesh.state").unlink()
    expect_closed(n)
    n.stop()  # which writes a valid file
    expect_closed(n)
    n.cli("node", "open")
    n.stop()
    n.start()


@pytest.mark.parametrize("link", [os.symlink, os.link])
def test_a_link_in_the_state_directory_is_not_written_to(mesh, link):
    n, victim = mesh.node(start=False), mesh.folder / "victim"
    victim.write_text("precious")
    n.state.mkdir()
    link(victim, n.state / "lock")
    n.spawn().wait(1)
    assert "is a link" in n.tail() and victim.read_text() == "precious"


@pytest.mark.parametrize("how", ["writable", "owner", "parent"])
def test_a_state_directory_that_another_user_controls_is_refused(mesh, how):
    shared = mesh.folder / "tmp"
    state = shared / "parent" / "state"
    state.mkdir(parents=True)
    shared.chmod(0o1777)
    if how == "writable":
        state.chmod(0o777)
    elif os.geteuid() == 0:
        os.chown(state if how == "owner" else state.parent, 65534, -1)
    else:
        pytest.skip("only root can give a directory away")
    n = mesh.node(start=False, state_dir=str(state))
    n.spawn().wait(1)
    assert "state_dir is not safe" in n.tail() and not (state / "node.key").exists()
    assert "state_dir is not safe" in cli("check", "--pre", "-c", str(n.file), code=1)[0]


@pytest.mark.parametrize("name", ["mesh.state", "node.state"])
def test_a_damaged_state_file_is_renamed(mesh, name):
    n = mesh.node()
    mesh.apply(n, note("a", "b"))
    n.stop()
    n.state.joinpath(name).write_bytes(b"damaged")
    if name == "mesh.state":
        expect_closed(n)
        n.cli("node", "open")
    else:
        n.start()
    (bad,) = n.state.glob(f"{name}.bad.*")
    assert bad.read_bytes() == b"damaged" and bad.name in n.tail()
    assert bad.name in cli("check", "-c", str(n.file))[0]
    mesh.apply(n, note("c", "d"))


@pytest.mark.parametrize("name", ["node.key", "gossip.key", "keys.state"])
def test_a_damaged_key_is_never_replaced(mesh, name):
    n = mesh.node(gossip={"key_file": None})
    n.stop()
    n.state.joinpath(name).write_bytes(b"damaged")
    n.spawn().wait(1)
    assert name in n.tail() and n.state.joinpath(name).read_bytes() == b"damaged"


def test_a_key_that_others_can_read_is_refused(mesh):
    n = mesh.node(start=False, gossip={"key_file": write_key(mesh.folder / "open", None, mode=0o644)})
    n.spawn().wait(1)
    assert "chmod 600" in n.tail()


def test_a_full_disk(mesh):
    """A change that cannot be saved is refused. The same again is saved when there is room."""
    n = mesh.node()

    def limit(size):
        resource.prlimit(n.process.pid, resource.RLIMIT_FSIZE, (size, resource.RLIM_INFINITY))

    limit(100)
    assert n.api("POST", "apply", note("a", "b"), 507)["errors"][0]["code"] == "GS0507"
    n.cli("get", "Note", "a", code=1)
    cli("check", "-c", str(n.file), code=1)
    limit(resource.RLIM_INFINITY)
    mesh.apply(n, note("a", "b"))
    cli("check", "-c", str(n.file))
    n.kill()
    n.start()
    assert n.json("get", "Note", "a")["spec"] == {"text": "b"}


def test_a_member_confirms_only_what_it_has_saved(mesh):
    first, second = mesh.node(), mesh.node()
    wait_for("the member", lambda: first.api("POST", "apply", note("a", "old"))["confirmed"] == 2)
    resource.prlimit(second.process.pid, resource.RLIMIT_FSIZE, (100, resource.RLIM_INFINITY))
    result = first.api("POST", "apply", note("a", "new"))
    assert result["confirmed"] == 1 and "cannot save it" in str(result["unconfirmed"])
    resource.prlimit(second.process.pid, resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY, resource.RLIM_INFINITY))
    for text in "new", "newer":
        assert first.api("POST", "apply", note("a", text))["confirmed"] == 2
    second.kill()
    assert b"newer" in next(second.file.parent.rglob("mesh.state")).read_bytes()


def test_the_descriptor_limit_is_raised(mesh):
    n = mesh.node(start=False).spawn(wrapper=["prlimit", "--nofile=32:500"])
    wait_for("the start", n.is_ready)
    assert resource.prlimit(n.process.pid, resource.RLIMIT_NOFILE) == (500, 500)


def test_no_descriptors_left(mesh):
    """Operators and clients with a connection are served all the same."""
    n = mesh.node([service("tools", v1=mesh.app("a"))])
    with n.client() as c:
        assert c.ask().status == 200
        resource.prlimit(n.process.pid, resource.RLIMIT_NOFILE, (78, 78))  # the least with two workers
        others = [n.client() for _ in range(100)]
        assert n.api("GET", "members") and c.ask().status == 200
        for o in others:
            o.sock.close()
        wait_for("new clients to be served", lambda: served(n))


def served(n):
    try:
        return n.ask().status == 200
    except (OSError, Cut):
        return False
