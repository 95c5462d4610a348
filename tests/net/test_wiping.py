"""A key that was replaced does not stay in the memory of a node."""

import base64
import os
import pathlib
import re
import secrets

import pytest
from lib.wait import BIN, wait_for


@pytest.fixture(autouse=True)
def can_read_memory():
    if os.geteuid() != 0:
        pytest.skip("only root can read the memory of a node: wiping was not tested")
    if re.search(rb"__[at]san_init", pathlib.Path(BIN).read_bytes()):
        pytest.skip("a sanitizer maps terabytes")


def copies(node, key):
    """For each copy of the key in the memory of the node, the bytes that precede it."""
    found = []
    with open(f"/proc/{node.process.pid}/mem", "rb", 0) as memory:
        for line in pathlib.Path(f"/proc/{node.process.pid}/maps").read_text().splitlines():
            addresses, mode = line.split()[:2]
            start, end = (int(x, 16) for x in addresses.split("-"))
            if mode.startswith("rw"):
                try:
                    data = os.pread(memory.fileno(), end - start, start)
                except OSError:  # it was unmapped meanwhile
                    continue
                found += [data[max(0, m.start() - 48) : m.start()] for m in re.finditer(re.escape(key), data)]
    return found


def test_a_replaced_key_of_a_provider(mesh):
    app, file = mesh.app("a"), mesh.folder / "headers"
    file.touch(0o600)
    keys = [secrets.token_hex(24) for _ in range(3)]
    file.write_text(f"Authorization: Bearer {keys[0]}\n")
    n = mesh.node(external=[{"name": "llm", "targets": [{"url": f"http://{app.address}", "headers_file": str(file)}]}])

    def sends(key):
        n.ask("POST", "/v1/chat/completions", host="llm", body=b'{"model": "m"}')
        return app.requests[-1].get("Authorization") == f"Bearer {key}"

    for old, new in zip(keys, keys[1:]):  # the first is from the configuration, and the second from a later read
        assert sends(old) and copies(n, old.encode())
        file.write_text(f"Authorization: Bearer {new}\n")
        wait_for("the new key", lambda: sends(new))
        # The bytes of a request stay in their buffer until it is used again, which the manual admits.
        wait_for("the old key to be wiped", lambda: all(b"authorization: " in x for x in copies(n, old[-24:].encode())))


def test_a_mesh_key_after_a_ban(mesh):
    """A plain rotation accepts the former key for ten minutes, but a ban ends it at once."""
    a, b, c, d = (mesh.node() for _ in range(4))
    keys = [base64.b64decode(pathlib.Path(mesh.key).read_text())]
    for banned in c, d:  # the second key has passed through the key service
        assert copies(a, keys[-1]) and copies(b, keys[-1])
        banned.stop()
        a.cli("keys", "ban", banned.name)
        keys.append(base64.b64decode(a.cli("keys", "export")[0]))
        for n in a, b:
            wait_for("the old key to be wiped", lambda: not copies(n, keys[-2]))
