"""A provider's key serves only its owner, goes only to its host, and does not come back."""

import contextlib
import grp
import json
import os
import pwd
import socket

import pytest

from lib import http1
from lib.addresses import new_address
from lib.gossamer import cli, manifest
from lib.wait import DEADLINE_S, wait_for

KEY = "sk-proj-0123456789abcdefghij"
STRANGER = 4242
CHAT = "/v1/chat/completions"


def headers_file(mesh, text=f"Authorization: Bearer {KEY}\n", name="headers"):
    """Replaces the file in one step, as a careful script does."""
    new = mesh.folder / "new"
    new.touch(0o600)
    new.write_bytes(text.encode() if isinstance(text, str) else text)
    return str(new.replace(mesh.folder / name))


def target(app, file=None, **more):
    return {"url": f"http://{app.address}", **({"headers_file": file} if file else {}), **more}


def llm(*targets, **more):
    return [{"name": "llm", "targets": list(targets), **more}]


def socket_of(uid, family=socket.AF_INET):
    s = socket.socket(family)
    try:
        os.fchown(s.fileno(), uid, 0)
    except OSError:
        s.close()
        pytest.skip("only root can give a socket to another user")
    return s


def ask_as(uid, address, method="POST", path=CHAT, host="llm", fields=()):
    with socket_of(uid) as s:
        s.settimeout(DEADLINE_S)
        s.connect(address)
        s.sendall(http1.request(method, path, host, fields, b"{}" if method == "POST" else None))
        stream = http1.Stream(s)
        return stream.body(stream.response_head(method))


def allow(*rules):
    refs = [{"kind": "Service", "group": "", "name": "llm"}]
    return manifest("AuthorizationPolicy", "llm", {"targetRefs": refs, "rules": list(rules)})


def cors(*origins):
    rule = {
        "route": [{"destination": {"host": "llm"}}],
        "corsPolicy": {"allowOrigins": [{"exact": o} for o in origins]},
    }
    return manifest("VirtualService", "llm", {"hosts": ["llm"], "http": [rule]})


@pytest.mark.parametrize("shared", [False, True])
def test_another_user_gets_the_key_only_if_a_policy_names_the_caller(mesh, shared):
    app = mesh.app("provider")
    n = mesh.node(external=llm(target(app, headers_file(mesh)), shared=shared))
    n = mesh.node() if shared else n
    wait_for("the provider", lambda: n.ask("POST", CHAT, host="llm", body=b"{}").status == 200)
    app.requests.clear()

    refused = ask_as(STRANGER, n.outbound)
    assert refused.status == 403
    assert b"gossamer exec" in refused.body
    for names_nobody in {}, {"from": [{"source": {"notNamespaces": ["x"]}}]}:
        mesh.apply(n, allow(names_nobody))
        assert b"gossamer exec" in ask_as(STRANGER, n.outbound).body
    assert app.requests == []

    named = {"from": [{"source": {"principals": [f"*/node/{n.name}"]}}], "to": [{"operation": {"methods": ["POST"]}}]}
    mesh.apply(n, allow({}, named))
    assert [ask_as(STRANGER, n.outbound, method).status for method in ("POST", "DELETE")] == [200, 403]


def test_a_service_gets_the_key_and_a_mirror_lends_it_to_nobody(mesh):
    app, port = mesh.app("provider"), (new_address(), 5001)
    n = mesh.node(external=llm(target(app, headers_file(mesh))), start=False)
    n.config["services"] = [
        {"name": "guest", "outbound": f"{port[0]}:{port[1]}"},
        {"name": "job", "identity": {"uid": STRANGER + 1}},
        {"name": "web", "instances": [{"address": mesh.app("web").address}]},
    ]
    n.write()
    n.start()
    assert ask_as(STRANGER, port).status == 200
    assert ask_as(STRANGER + 1, n.outbound).status == 200

    rule = {"route": [{"destination": {"host": "web"}}], "mirror": {"host": "llm"}}
    mesh.apply(n, manifest("VirtualService", "web", {"hosts": ["web"], "http": [rule]}))
    wait_for("web", lambda: ask_as(STRANGER, n.outbound, path="/stranger", host="web").status == 200)
    ask_as(STRANGER + 1, n.outbound, path="/job", host="web")
    wait_for("the copy", lambda: "/job" in app.targets())
    assert "/stranger" not in app.targets()


def test_the_group_of_the_admin_socket_gets_the_key(mesh):
    user = next((u for u in pwd.getpwall() if u.pw_uid != 0 and u.pw_gid != 0), None)
    if not user or os.geteuid() != 0 or user.pw_name in grp.getgrgid(0).gr_mem:
        pytest.skip("needs root and a second user")
    n = mesh.node(external=llm(target(mesh.app("provider"), headers_file(mesh))))
    assert ask_as(user.pw_uid, n.outbound).status == 403
    for folder in mesh.folder, n.folder, n.folder / "run":
        folder.chmod(0o711)
    with contextlib.suppress(PermissionError):
        os.chown(n.socket, 0, user.pw_gid)
    if (n.folder / "run" / "admin.sock").stat().st_gid != user.pw_gid:
        pytest.skip("this user namespace has no second group")
    wait_for("the new group", lambda: ask_as(user.pw_uid, n.outbound).status == 200)
    assert ask_as(STRANGER, n.outbound).status == 403


@pytest.mark.parametrize("shared", [False, True])
def test_a_web_page_gets_no_key(mesh, shared):
    app, port = mesh.app("provider"), (new_address(), 5002)
    forward = {"forward": [{"listen": f"{port[0]}:{port[1]}", "to": "llm:80"}]}
    n = mesh.node(external=llm(target(app, headers_file(mesh)), shared=shared), proxy={} if shared else forward)
    n = mesh.node(proxy=forward) if shared else n

    def status(origin, path=CHAT):
        return n.ask("POST", path, host="llm", fields=[("Origin", origin)], body=b"{}").status

    def forwarded(host, *fields):
        with http1.Client(port) as c:
            return c.ask("GET", "/v1/files", host=host, fields=fields).status

    wait_for("the provider", lambda: status("http://llm") == 200)
    assert [status(o) for o in ("https://llm.default.mesh:8443", "http://llm.localhost")] == [200, 200]
    assert status("http://llm.default", f"http://llm{CHAT}") == 200  # its client resolves that name here too
    assert [forwarded(host) for host in ("localhost:5002", "127.0.0.1", "llm")] == [200] * 3
    browser = [("User-Agent", "Mozilla/5.0"), ("Accept-Language", "en")]
    assert forwarded("llm", browser[0]) == forwarded("localhost", *browser, ("Sec-Fetch-Site", "none")) == 200
    assert forwarded("llm", *browser, ("Referer", "http://llm/docs")) == 200
    app.requests.clear()
    for fields in [], [("Sec-Fetch-Site", "cross-site")], [("Referer", "http://ads.example/llm")]:
        assert forwarded("llm", *browser, *fields) == 403
    for origin in "http://ads.example", "null", "", "http://localhost:3000", "http://llm.default", "llm":
        assert status(origin) == 403, origin
    assert forwarded("rebound.example:5002") == 403
    assert forwarded("localhost:5002", ("Origin", "http://localhost:5002")) == 403
    mesh.apply(n, allow({"from": [{"source": {"principals": ["*"]}}]}))
    assert status("http://ads.example") == 403
    assert app.requests == []

    mesh.apply(n, cors("https://app.example", "http://rebound.example:5002"))
    assert [status("https://app.example"), status("http://ads.example")] == [200, 403]
    assert forwarded("rebound.example:5002") == 200


@pytest.mark.parametrize("reload", ["HUP", "take-over", "restart"])
def test_a_key_does_not_follow_a_changed_url(mesh, reload):
    a, b, spare = mesh.app("a"), mesh.app("b"), mesh.app("spare")
    n = mesh.node(external=llm(target(a, headers_file(mesh))))
    n.config["external"] = [
        *llm(target(b, str(mesh.folder / "headers"))),
        {"name": "both", "targets": [target(b, str(mesh.folder / "headers")), target(spare)]},
    ]
    n.write()
    if reload == "HUP":
        n.signal("HUP")
        wait_for("the reload", lambda: n.ask(host="both").status != 404)
    elif reload == "take-over":
        n.take_over()
    else:
        n.stop()
        n.start()
    refused = n.ask(host="llm")
    assert (refused.status, b"another host" in refused.body) == (503, True)
    assert n.ask("POST", host="both", body=b"{}").body == b"spare"
    assert b.requests == []
    assert "written for another host" in n.cli("check", code=1)[0]

    headers_file(mesh, "Authorization: Bearer for-b\n")
    wait_for("the new key", lambda: n.ask(host="llm").status == 200)
    assert [r.get("Authorization") for r in b.requests] == ["Bearer for-b"]


def test_a_new_key_waits_for_the_reload_that_brings_its_host(mesh):
    a, b = mesh.app("a"), mesh.app("b")
    n = mesh.node(external=llm(target(a, headers_file(mesh))))
    n.config["external"] = llm(target(b, str(mesh.folder / "headers")))
    n.write()
    headers_file(mesh, "Authorization: Bearer for-b\n")
    wait_for("the warning", lambda: n.logged("headers_file.ignored"))
    assert n.ask(host="llm").body == b"a"
    assert a.requests[-1].get("Authorization") == f"Bearer {KEY}"
    n.signal("HUP")
    wait_for("the reload", lambda: n.ask(host="llm").body == b"b")
    assert b.requests[-1].get("Authorization") == "Bearer for-b"


def test_a_file_that_has_lost_its_key_replaces_none(mesh):
    app = mesh.app("a")
    n = mesh.node(external=llm(target(app, headers_file(mesh))))
    headers_file(mesh, "OpenAI-Project: p\n")
    wait_for("the finding", lambda: "it has no key any more" in json.dumps(n.api("GET", "check")))
    n.signal("HUP")
    wait_for("the refusal", lambda: n.logged("config.rejected"))
    assert "has no key any more" in "".join(cli("run", "--take-over", "-c", str(n.file), code=1))
    n.ask(host="llm")
    assert app.requests[-1].get("Authorization") == f"Bearer {KEY}"


@pytest.mark.parametrize("text", ["Authorization: Bearer \n", ""])
def test_a_node_starts_without_the_target_whose_file_has_lost_its_key(mesh, text):
    a, spare = mesh.app("a"), mesh.app("spare")
    n = mesh.node(external=llm(target(a, headers_file(mesh, "X-Api-Key: null\n")), target(spare)), start=False)
    assert "the key is missing" in "".join(cli("run", "-c", str(n.file), code=1))
    headers_file(mesh)
    n.start().stop()
    headers_file(mesh, text)
    assert n.start().ask(host="llm").body == b"spare" and a.requests == []
    assert "the key is missing" in n.cli("check", code=1)[0]
    headers_file(mesh)
    wait_for("the key", lambda: n.ask(host="llm").body == b"a")


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("Authorization: Bearer \n", "the key is missing"),
        ("Authorization: Bearer null\n", "the key is missing"),
        ("X-Api-Key: None\n", "the key is missing"),
        ("Authorization: Bearer $OPENAI_API_KEY\n", "name of a variable"),
        ("api-key: %KEY%\n", "name of a variable"),
        ('Authorization: Bearer "sk-1"\n', "without quotes"),
        ("Authorization: Bearer \u201csk-1\u201d\n", "not ASCII"),
        ("Authorization: Bearer ERROR: not logged in\n", "has blanks"),
        ("x-api-key: Error: not logged in\n", "has blanks"),
        ("x-api-key: sk-ant-1 # prod\n", "has blanks"),
        ('Authorization: Bearer {"error":"invalid_grant"}\n', "quotes or brackets"),
        ("Authorization: Bearer $openai_key\n", "name of a variable"),
        ("Authorization: Bearer a\r\n".encode("utf-16"), "UTF-16"),
        ("Authorization: Bearer a\r\n".encode("utf-16-be"), "UTF-16"),
        ("A: b\n# Schl\u00fcssel\n".encode("cp1252"), ":2:7: error GS0013: the file is not in UTF-8"),
    ],
)
def test_a_file_that_cannot_hold_a_key_is_refused(mesh, text, cause):
    n = mesh.node(external=llm({"url": "http://127.0.0.1:1", "headers_file": headers_file(mesh, text)}), start=False)
    assert cause in "".join(cli("config", "show", "-c", str(n.file), code=1))


def test_files_may_have_a_byte_order_mark(mesh):
    app = mesh.app("a")
    n = mesh.node(external=llm(target(app, headers_file(mesh, b"\xef\xbb\xbfX-Api-Key: $2a$key\r\n"))), start=False)
    for file in n.file, mesh.folder / "key":
        file.write_bytes(b"\xef\xbb\xbf" + file.read_bytes())
    n.start().ask(host="llm")
    assert app.requests[-1].get("X-Api-Key") == "$2a$key"
    n.file.write_text("node: a\n", encoding="utf-16")
    assert "UTF-16" in "".join(cli("config", "show", "-c", str(n.file), code=1))


def test_a_key_is_masked_in_a_good_response_but_a_project_is_not(mesh):
    app = mesh.app("a")
    kept = {
        "X-Goog-User-Project": "my-project-1234567890123",
        "X-Title": "The Name Of An Application",
        "Api-Key": "ollama",
        "Stripe-Account": "acct_1032D82eZvKYlo2C",
        "X-Client-Id": "3f2b8c1e9a7d4e6f8b0c",
        "X-Auth-Email": "someone@example.org",
    }
    masked = {"Authorization": f"Bearer {KEY}", "X-Acme": "0123456789abcdef0123"}
    file = headers_file(mesh, "".join(f"{k}: {v}\n" for k, v in (kept | masked).items()))
    n = mesh.node(external=llm(target(app, file)))
    seen = dict(json.loads(n.ask(target="/echo", host="llm").body)["fields"])
    assert {k: seen[k.lower()] for k in kept} == kept
    assert [seen[k.lower()] for k in masked] == ["Bearer " + "*" * len(KEY), "*" * 20]

    n.ask(target="/switch", host="llm", fields=[("Sec-WebSocket-Extensions", "permessage-deflate")])
    assert app.requests[-1].get("Sec-WebSocket-Extensions") is None


def test_lists_are_joined_and_an_account_stays_with_its_key(mesh):
    app = mesh.app("a")
    files = [headers_file(mesh, f"X-Api-Key: {name}\nanthropic-beta: long, both\n", name) for name in ("one", "two")]
    n = mesh.node(external=llm(*(target(app, f, name=f[-3:]) for f in files)))
    app.status = 529
    fields = [("Anthropic-Beta", "both, own"), ("anthropic-beta", "more"), ("Anthropic-Workspace-Id", "w")]
    n.ask("POST", "/v1/messages", host="llm", fields=fields, body=b'{"model": "m"}')
    assert [r.all("anthropic-beta") for r in app.requests] == [["long, both,own,more"]] * 2
    assert [r.get("Anthropic-Workspace-Id") for r in app.requests] == ["w", None]


@pytest.mark.parametrize("order", ["acb", "abc", "bc", "cb"])
def test_a_guessed_vendor_gets_no_key_of_the_caller(mesh, order):
    apps = {name: mesh.app(name) for name in order}
    about = {"a": ("anthropic", "claude-*"), "b": ("third", "gpt-oss*"), "c": ("openai", "gpt-5")}
    n = mesh.node(external=llm(*(target(apps[k], name=about[k][0], serves=[about[k][1]]) for k in order)))
    for model in "gpt-oss", "gpt-5":
        fields = [("Authorization", f"Bearer {KEY}"), ("User-Agent", "OpenAI/Python 2.0")]
        n.ask("POST", "/v1/responses", host="llm", fields=fields, body=json.dumps({"model": model}).encode())
    assert [apps[k].requests[0].get("Authorization") for k in "bc"] == [None, f"Bearer {KEY}"]
