"""Headless Chromium, driven through its DevTools pipe, and agents that serve the status page."""
import base64
import contextlib
import json
import os
import pathlib
import socket
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "support/hosts"))
from servers import eventually


class Browser(contextlib.ExitStack):
    def __init__(self):
        super().__init__()
        profile = self.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True))
        flags = ["--headless", "--disable-gpu", "--no-first-run", "--disable-background-networking", "--hide-scrollbars",
                 "--disable-component-update", "--remote-debugging-pipe", f"--user-data-dir={profile}",
                 "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*"]
        flags += ["--no-sandbox"] if os.geteuid() == 0 else []
        # Chromium reads commands from descriptor 3, responds on 4, and exits when they are closed.
        self.process = self.enter_context(subprocess.Popen(
            ["sh", "-c", 'exec chromium "$@" 3<&0 4>&1 >/dev/null 2>&1', "sh", *flags],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        self.unread, self.session, self.exceptions = b"", {}, []
        target = self.call("Target.createTarget", url="about:blank")
        self.session = self.call("Target.attachToTarget", flatten=True, **target)
        self.call("Runtime.enable")

    def call(self, method, **params):
        self.process.stdin.write(json.dumps({"id": 1, "method": method, "params": params, **self.session}).encode() + b"\0")
        self.process.stdin.flush()
        while True:
            while b"\0" not in self.unread:
                more = self.process.stdout.read1()
                assert more, "Chromium exited unexpectedly"
                self.unread += more
            text, self.unread = self.unread.split(b"\0", 1)
            message = json.loads(text)
            if message.get("method") == "Runtime.exceptionThrown":
                self.exceptions.append(message["params"])
            if "id" in message:
                assert "result" in message, message
                return message["result"]

    def open(self, url, width=1200, height=736, scheme="light"):
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])
        self.call("Page.navigate", url=url)

    def evaluate(self, script):
        return self.call("Runtime.evaluate", expression=script, returnByValue=True, awaitPromise=True)["result"].get("value")

    def await_text(self, selector, substring):
        def text():
            return self.evaluate(f"document.querySelector('{selector}')?.textContent") or ""
        eventually(lambda: substring in text(), lambda: f"{selector} says {text()!r}, not {substring!r}; {self.exceptions}")

    def screenshot(self, path):
        with open(path, "wb") as file:
            file.write(base64.b64decode(self.call("Page.captureScreenshot")["data"]))


class Cluster(contextlib.ExitStack):
    """Agents on loopback. The first one is the seed, and serves the page at `url`."""

    def __init__(self, program):
        super().__init__()
        self.program, self.seed = program, None
        # Bound but not listening: that reserves the port, and the agent can still take it.
        reserved = self.enter_context(socket.socket())
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        self.control = "%s:%d" % reserved.getsockname()
        self.url = f"http://{self.control}/"

    def start(self, name, *options):
        options += ("--seeds", self.seed) if self.seed else ("--control", self.control)
        agent = self.enter_context(subprocess.Popen(
            [self.program, "--name", name, "--cluster", "shop", "--bind", "127.0.0.1:0", "--profile", "local", "--log", "off",
             "--quit-on-eof", *options], stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        self.callback(agent.kill)
        address = json.loads(agent.stdout.readline())["address"]
        self.seed = self.seed or address
        return agent
