"""The command `gossamer dashboard`, and requests to its server."""

import http.client
import os
import pty
import re
import subprocess

from .gossamer import COMPLAINT
from .wait import BIN, DEADLINE_S, environment


class Dashboard:
    def __init__(self, node, *args, terminal=False, **env):
        ours, theirs = pty.openpty() if terminal else os.pipe()
        self.process = subprocess.Popen(
            [BIN, "dashboard", "--socket", node.socket, *args],
            stdout=theirs,
            stderr=subprocess.PIPE,
            text=True,
            env=environment(**env),
        )
        os.close(theirs)
        self.output = open(ours)
        self.url = self.output.readline().strip()
        port, self.token = re.fullmatch(r"http://127\.0\.0\.1:(\d+)/#token=([0-9a-f]{32})", self.url).groups()
        self.address = ("127.0.0.1", int(port))

    def __enter__(self):
        return self

    def __exit__(self, *exc):
        self.process.terminate()
        self.errors = self.process.communicate(timeout=DEADLINE_S)[1]
        self.output.close()
        assert self.process.returncode == 0 and not COMPLAINT.search(self.errors), self.errors

    def open(self, path, method="GET", body=None, **headers):
        headers = {"Authorization": "Bearer " + self.token, "Connection": "close", **headers}
        c = http.client.HTTPConnection(*self.address, timeout=DEADLINE_S)
        c.request(method, path, body, {k: v for k, v in headers.items() if v is not None})
        return c.getresponse()

    def status(self, *args, **kw):
        with self.open(*args, **kw) as r:
            r.read()
            return r.status
