"""Several sites in one mesh. Failover under load and partitions are tested in tests/sim/node/sites.c."""

import subprocess

import pytest

from lib.gossamer import service
from lib.http1 import Client
from lib.issuer import Issuer, secure
from lib.kube import ApiServer, kube_node, kube_service
from lib.wait import BIN, environment, wait_for
from test_between_nodes import OK, answer, frame
from test_budgets import budget, call
from test_kubernetes import answers, cluster_of, direct, findings, objects
from test_providers import USAGE, response


@pytest.fixture
def join(mesh):
    """Starts a node in a site. Unlike mesh.node(), it does not expect all nodes to see its services."""

    def start(site, *services, **kw):
        node = mesh.node(services, site=site, egress="deny", start=False, **kw).start()
        mesh.wait_members()
        return node

    return start


def exported(s):
    return {**s, "export": True}


def responders(node, host="web"):
    with node.client() as c:
        return {c.ask(target="/", host=host).body.decode() for _ in range(60)}


def served_by(node, *names, host="web"):
    wait_for(f"{node.name} to call {names}", lambda: responders(node, host) == set(names))


def reload(node, *services):
    node.config["services"] = list(services)
    node.write()
    node.signal("HUP")


def test_a_service_crosses_only_if_both_sites_export_it(mesh, join):
    near, far = mesh.app("near"), mesh.app("far")
    east = join("east", exported(service("web", v1=far)), service("db", v1=mesh.app("db")))
    west, caller = join("west", service("web", v1=near)), join("west")
    served_by(caller, "near")
    assert caller.states("web").keys() == {near.address} and caller.ask(host="db").status == 404

    reload(west, exported(service("web", v1=near)))
    wait_for("both sites", lambda: list(caller.states("web").values()) == ["healthy"] * 2)
    assert responders(caller) == {"near"} and responders(east) == {"far"}
    assert "SITE" in caller.cli("endpoints")[0] and "SITE" in caller.cli("members")[0]
    reload(west, exported(service("web")))  # a node without instances still exports for its site
    served_by(caller, "far")
    edges = {(e["caller_site"], e["site"]) for e in east.json("edges")["edges"]}
    assert edges == {("west", "west"), ("west", "east"), ("east", "east")} and "FROM" in east.cli("edges")[0]
    assert caller.counter("gossamer_requests_total", remote_site="east") > 0
    east.take_over()
    assert responders(caller) == {"far"}

    east.cli("drain", east.name, "--force")
    wait_for("the drain to cross", lambda: caller.states("web") == {far.address: "draining"})
    east.cli("weight", f"web/{far.address}", "0", "--force")
    wait_for("the weight to cross", lambda: not caller.states("web"))
    reload(east, service("web", v1=far))
    wait_for("the end of the export", lambda: "another site has web.default" in str(caller.api("GET", "check")))


def test_the_callee_refuses_what_it_has_not_exported(mesh, join):
    """A limited node of another site sends its own streams, so only the callee can check what is exported."""
    web, db = mesh.app("web"), mesh.app("db")
    east = join("east", exported(service("web", v1=web)), service("db", v1=db))
    served_by(east, "web")

    def reaches(invite, app):
        fields = {
            ":method": "CONNECT",
            ":authority": app.address,
            "gossamer-service": f"default/{app.name}:80",
            "gossamer-stream": "1",
            "gossamer-caller": "node/stranger",
        }
        return answer(east, f"{invite} 1 ", **fields)[:1] == OK

    assert reaches("stranger@east", db) and reaches("stranger@west", web)
    assert not reaches("stranger@west", db) and not reaches("stranger", db)


def test_one_registration_does_not_export_other_instances(mesh, join):
    east = join("east", service("web", v1=mesh.app("private")))
    assert "are not exported" in east.cli("register", "web", mesh.app("public").address, "--export", code=5)[1]
    for name in "first", "second":
        east.cli("register", "api", mesh.app(name).address, "--export")


def test_an_issued_certificate_proves_no_site(mesh, join):
    issuer, db = Issuer(), mesh.app("db")
    east = join(
        "east", service("db", v1=db), identity=issuer.write(mesh.folder / "e", "spiffe://cluster.local/node/n1")
    )
    files = issuer.write(mesh.folder / "w", "spiffe://cluster.local/ns/default/sa/web")
    served_by(east, "db", host="db")

    def reaches():
        fields = {
            ":method": "CONNECT",
            ":authority": db.address,
            "gossamer-service": "default/db:80",
            "gossamer-stream": "1",
            "gossamer-caller": "default/web",
        }
        block = b"".join(b"\0%c%b%c%b" % (len(k), k.encode(), len(v), v.encode()) for k, v in fields.items())
        with Client(east.inbound) as c:
            c.sock = secure(c.sock, files)
            c.send(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(4, 0, 0) + frame(1, 5, 1, block))
            while True:
                header = c.take(9)
                payload = c.take(int.from_bytes(header[:3], "big"))
                if header[3] == 1:
                    return payload[:1] == OK

    assert reaches()
    join("west", identity=issuer.write(mesh.folder / "f", "spiffe://cluster.local/node/n2"))
    wait_for("the refusal", lambda: not reaches())


def test_each_site_has_its_own_budget(mesh, join):
    app = mesh.app("llm")
    app.raw = response(USAGE)
    llm = [{"name": "llm", "targets": [f"http://{app.address}/raw"]}]
    west, other, east = (join(site, external=llm) for site in ("west", "west", "east"))
    for node in west, east:
        mesh.apply(node, budget(tokens=100))
    assert call(west).status == 200
    wait_for("the usage", lambda: other.json("budgets")["limits"][0]["used"] == 120)
    east.stop()
    east.start()
    mesh.wait_members()
    assert (call(other).status, call(east).status) == (429, 200)


def test_policy_stays_in_its_site(mesh, join):
    west, east = join("default", name="n1"), join("east", name="n2")
    other = join("east")
    assert mesh.apply(west, direct("both", 201), direct("west", 201))["asked"] == 1
    assert mesh.apply(east, direct("both", 202), direct("east", 202))["asked"] == 2
    mesh.apply(other, direct("both", 203))
    late = join("default")
    for node, status, own in (late, 201, "west"), (east, 203, "east"):
        node.stop()
        node.start()
        assert node.ask(host="both").status == status and objects(node).keys() == {"both", own}
    assert len(east.api("GET", "objects/vs/default/both?history=true")["history"]) == 2
    other.cli("delete", "vs", "both")
    assert west.ask(host="both").status == 201
    assert not [c for n in (west, east) for c in n.api("GET", "check")["check"] if c["result"] == "error"]


def test_policy_that_a_renamed_site_leaves_behind_is_reported(mesh, join):
    node = join("default")
    mesh.apply(node, direct("kept", 201))
    node.stop()
    node.config["site"] = "east"
    node.write()
    node.start()
    wait_for("the warning", lambda: node.logged("policy.of_former_site"))
    assert not objects(node)


def test_a_service_moves_by_split_and_by_rollout(mesh, join):
    far, near = mesh.app("new"), exported(service("web", v1=mesh.app("old")))
    east, west = join("new", exported(service("web", v1=far))), join("old", near)
    wait_for("both sites", lambda: list(west.states("web").values()) == ["healthy"] * 2)

    def roll_out():
        command = [BIN, "rollout", "start", "web", "--to", "new", "--steps", "50", "--step-time", "1s"]
        with subprocess.Popen([*command, "--socket", west.socket], stdout=subprocess.DEVNULL, env=environment()) as p:
            try:
                wait_for("the rollout to end", lambda: responders(west) and p.poll() is not None)
            finally:
                p.kill()
        return p.returncode

    far.status = 500
    assert roll_out() == 1 and responders(west) == {"old"}
    far.status = 200
    reload(west, exported(service("web")))
    served_by(west, "new")  # the route that the rollback has left still fails over
    reload(west, near)
    wait_for("both sites", lambda: list(west.states("web").values()) == ["healthy"] * 2)
    assert roll_out() == 0 and responders(west) == {"new"}
    west.cli("delete", "rollout", "web")
    west.cli("split", "web", "old=50", "new=50")
    assert responders(west) == {"old", "new"} and responders(east) == {"new"} and not objects(east)
    assert "GS0" not in "".join(west.cli("analyze"))


def test_an_invite_names_the_site(mesh, join):
    east = join("east", exported(service("web", v1=mesh.app("web"))))
    key = mesh.folder / "invite"
    key.write_text(east.cli("invite", "a4")[0])
    key.chmod(0o600)
    liar = mesh.node(name="a4", site="west", gossip={"key_file": str(key)}, start=False).spawn()
    liar.wait(1)
    assert "the invite sets the site" in liar.tail()
    del liar.config["site"]
    liar.write()
    liar.start()
    answers(liar, "web", "web")
    west = join("west")
    wait_for(
        "the sites",
        lambda: (
            {m["name"]: m.get("site") for m in east.api("GET", "members")["members"]}
            == {"n1": "east", "a4": "east", "n3": "west"}
        ),
    )
    wait_for("the invite", lambda: [i.get("site") for i in west.json("invites")["invites"]] == ["east"])
    assert "a4@east" in west.cli("invite", "a4", code=1)[1]
    west.cli("invite", "a4@west")
    west.cli("invite", "a4")


def test_the_label_of_a_service_exports_it_for_the_vms_too(mesh, join):
    """The west has no pod of the Service. Both clusters have a Node with the same name."""
    west_api, east_api = (cluster_of(ApiServer(mesh.folder / name), name) for name in ("west-api", "east-api"))
    web = kube_service("web", selector=None)
    west_api.put(kube_node("n1"), web, direct("west", 201))
    east_api.put(kube_node("n2"), direct("east", 202))
    west = join("west", kubernetes=west_api.config())
    join("east", kubernetes=east_api.config())
    join("east", exported(service("web", v1=mesh.app("far"))))
    vm = join("west")
    answers(vm, "west", status=201)
    assert objects(vm).keys() == {"west"} and west.ask(host="web").status == 503 and "clusters" not in findings(west)

    web["metadata"]["labels"] = {"gossamer.dev/export": "true"}
    west_api.put(web)
    for node in west, vm:
        answers(node, "web", "far")
    web["metadata"]["labels"] = {"gossamer.dev/export": "yes"}
    west_api.put(web)
    wait_for("the end of the export", lambda: not vm.states("web") and not west.states("web"))
    assert "default/web" in findings(west)["exports"]["message"]
    west_api.stop()
    east_api.stop()
