"""Headless Chromium, driven through its DevTools protocol on a pipe. It needs no further package."""

import base64
import json
import os
import pathlib
import select
import shutil
import signal
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "net"))

from lib.wait import BIN, DEADLINE_S, environment, wait_for  # noqa: E402

FLAGS = [
    "--headless",
    "--remote-debugging-pipe",
    "--no-sandbox",
    "--no-zygote",
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-extensions",
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
]
KEY_CODES = {"Tab": 9, "Enter": 13, "PageUp": 33, "End": 35, "Home": 36, "ArrowLeft": 37, "ArrowRight": 39}


class Browser:
    """One page of 1280 x 720. .urls has every URL that it requested, .errors those of its console."""

    def __init__(self):
        self.profile = tempfile.TemporaryDirectory(prefix="gossamer-chromium-", ignore_cleanup_errors=True)
        self.process = subprocess.Popen(  # Chromium reads descriptor 3 and writes to 4
            [
                "sh",
                "-c",
                'exec "$@" 3<&0 4>&1 </dev/null >/dev/null',
                "sh",
                shutil.which("chromium"),
                *FLAGS,
                f"--user-data-dir={self.profile.name}",
                "about:blank",
            ],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            bufsize=0,
            start_new_session=True,
        )
        self.poll = select.poll()
        self.poll.register(self.process.stdout, select.POLLIN)
        self.buffer, self.calls, self.session, self.urls, self.errors = b"", 0, None, [], []
        self.origins = set()  # of the pages that were opened
        target = self.call("Target.createTarget", url="about:blank")["targetId"]
        self.session = self.call("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]
        for domain in ("Page", "Runtime", "Log", "Network"):
            self.call(f"{domain}.enable")
        self.call("Emulation.setFocusEmulationEnabled", enabled=True)
        self.resize(1280, 720)

    def __enter__(self):
        return self

    def __exit__(self, *exc):
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.communicate()
        self.profile.cleanup()

    # ---- the protocol ----
    def _read(self):
        while b"\0" not in self.buffer:
            assert self.poll.poll(DEADLINE_S * 1000), "Chromium does not respond"
            data = self.process.stdout.read(1 << 20)
            assert data, "Chromium has exited"
            self.buffer += data
        message, self.buffer = self.buffer.split(b"\0", 1)
        return json.loads(message)

    def _note(self, method, params):
        if method == "Network.requestWillBeSent":
            self.urls.append(params["request"]["url"])
        elif method == "Runtime.exceptionThrown":
            self.errors.append(params["exceptionDetails"].get("exception", params).get("description", params))
        elif method == "Runtime.consoleAPICalled" and params["type"] in ("error", "warning", "assert"):
            self.errors.append(params["args"])
        elif method == "Log.entryAdded" and params["entry"]["level"] == "error":
            self.errors.append(f"{params['entry']['text']} {params['entry'].get('url', '')}")

    def call(self, method, **params):
        self.calls += 1
        message = {"id": self.calls, "method": method, "params": params}
        if self.session:
            message["sessionId"] = self.session
        self.process.stdin.write(json.dumps(message).encode() + b"\0")
        while (reply := self._read()).get("id") != self.calls:
            self._note(reply.get("method"), reply.get("params"))
        assert "error" not in reply, (method, reply["error"])
        return reply["result"]

    def evaluate(self, expression):
        result = self.call("Runtime.evaluate", expression=expression, returnByValue=True, awaitPromise=True)
        assert "exceptionDetails" not in result, (expression, result["result"].get("description"))
        return result["result"].get("value")

    # ---- looking ----
    def open(self, url):
        """Loads the page anew, even if only the fragment differs."""
        self.leave()
        self.origins.add(url.partition("#")[0])
        self.call("Page.navigate", url=url)
        self.wait("#header nav")

    def leave(self):
        self.call("Page.navigate", url="about:blank")

    def go(self, fragment):
        """Changes the view, and waits until it has its data."""
        self.evaluate(f"location.hash = {json.dumps(fragment)}")
        self.settle()

    def next_frame(self):
        self.evaluate("new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))")

    def settle(self):
        self.next_frame()
        self.wait('#view[aria-busy="false"]')

    def each(self, selector, expression):
        """The value of an expression for each element `e` that matches."""
        return self.evaluate(f"[...document.querySelectorAll({json.dumps(selector)})].map((e) => {expression})")

    def texts(self, selector):
        return self.each(selector, "e.textContent")

    def wait(self, selector, text=""):
        """Until an element matches and contains the text."""
        try:
            wait_for(f"{selector} {text}", lambda: any(text in t for t in self.texts(selector)), 0.05)
        except AssertionError as e:
            raise AssertionError(f"{e}\nerrors: {self.errors}\npage: {self.each('body', 'e.innerText')}") from None

    def screenshot(self, path):
        self.next_frame()
        pathlib.Path(path).write_bytes(base64.b64decode(self.call("Page.captureScreenshot")["data"]))

    # ---- acting ----
    def resize(self, width, height, scale=1):
        self.call(
            "Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=scale, mobile=False
        )

    def theme(self, name):
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": name}])

    def click(self, selector, text="", tries=3):
        """Clicks the middle of the first match with the mouse, so a covered element gets no click.

        New data can move the element while the mouse is on its way. Only then is a missed click repeated."""
        self.wait(selector, text)
        x, y = self.evaluate(f"""{{
            const e = [...document.querySelectorAll({json.dumps(selector)})]
                .find((e) => e.textContent.includes({json.dumps(text)}));
            e.scrollIntoView({{ block: 'nearest' }});
            const r = e.getBoundingClientRect();
            let isHit = false;
            e.addEventListener('click', () => {{ isHit = true; }}, {{ once: true }});
            window.hasMovedAway = () => !isHit && e.isConnected && e.getBoundingClientRect().y !== r.y;
            [r.x + r.width / 2, r.y + r.height / 2];
        }}""")
        for kind in ("mousePressed", "mouseReleased"):
            self.call("Input.dispatchMouseEvent", type=kind, x=x, y=y, button="left", clickCount=1)
        self.next_frame()
        if tries > 1 and self.evaluate("Boolean(window.hasMovedAway?.())"):
            self.click(selector, text, tries - 1)

    def press(self, key, on=None):
        if on:
            self.wait(on)
            self.evaluate(f"document.querySelector({json.dumps(on)}).focus()")
        text = "\r" if key == "Enter" else key if len(key) == 1 else ""
        for kind in ("keyDown", "keyUp"):
            self.call(
                "Input.dispatchKeyEvent", type=kind, key=key, text=text, windowsVirtualKeyCode=KEY_CODES.get(key, 0)
            )
        self.next_frame()


class Demo:
    """`gossamer demo` with its clients and its dashboard, but without the tour."""

    def __init__(self):
        self.process = subprocess.Popen(
            [BIN, "demo", "--no-tour", "--json"], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, env=environment()
        )
        ready = json.loads(self.process.stdout.readline())
        self.url, self.nodes, self.services = ready["dashboard"], ready["nodes"], ready["services"]

    def __enter__(self):
        return self

    def __exit__(self, *exc):
        self.process.terminate()
        self.process.communicate(timeout=DEADLINE_S)

    def set_failing(self, service, version, failing=True):
        """Makes the instances of this version fail, or repairs them. Returns them."""
        chosen = [s for s in self.services if (s["service"], s["version"]) == (service, version)]
        for s in chosen:
            os.kill(s["pid"], signal.SIGUSR1 if failing else signal.SIGUSR2)
        return chosen
