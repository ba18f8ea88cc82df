"""Headless Chromium and Firefox, and agents that serve the status page."""
import base64
import contextlib
import json
import os
import pathlib
import shutil
import socket
import subprocess
import sys
import tempfile
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "support/hosts"))
from servers import PATIENCE, eventually


def accessibility_checker(directory):
    """The source of axe-core, which is installed below `directory` at the first call. None if that fails."""
    version = "4.14.2"
    script = directory / f"axe-{version}/node_modules/axe-core/axe.min.js"
    if not script.exists() and shutil.which("npm"):
        subprocess.run(["npm", "install", "--silent", "--ignore-scripts", "--prefix", script.parents[2], f"axe-core@{version}"], check=False)
    return script.read_text() + ";0" if script.exists() else None


class Tab(contextlib.ExitStack):
    """What is the same in every browser. `exceptions` collects the errors of the page's scripts."""

    def __init__(self):
        super().__init__()
        self.profile = pathlib.Path(self.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True)))
        self.exceptions = []

    def text(self, selector):
        return self.evaluate(f"document.querySelector('{selector}')?.textContent") or ""

    def texts(self, selector):
        return self.evaluate(f"[...document.querySelectorAll('{selector}')].map(each => each.textContent)")

    def await_text(self, selector, substring):
        eventually(lambda: substring in self.text(selector),
                   lambda: f"{selector} says {self.text(selector)!r}, not {substring!r}; {self.exceptions}")

    def type_into(self, selector, text):
        """Replaces a field's text with the keyboard. Waits until the field is visible."""
        eventually(lambda: self.evaluate(f"""{{ const field = document.querySelector('{selector}');
            field?.focus(); field?.select(); !!field && document.activeElement === field }}"""), lambda: f"{selector} takes no input")
        self.press(text)

    def screenshot(self, path):
        pathlib.Path(path).write_bytes(base64.b64decode(self.capture()["data"]))


class Browser(Tab):
    """Chromium, through its DevTools pipe."""
    PROGRAM = "chromium"

    def __init__(self):
        super().__init__()
        flags = ["--headless", "--disable-gpu", "--no-first-run", "--disable-background-networking", "--hide-scrollbars",
                 "--disable-component-update", "--remote-debugging-pipe", f"--user-data-dir={self.profile}",
                 "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*"]
        flags += ["--no-sandbox"] if os.geteuid() == 0 else []
        # Chromium reads commands from descriptor 3, responds on 4, and exits when they are closed.
        self.process = self.enter_context(subprocess.Popen(
            ["sh", "-c", 'exec chromium "$@" 3<&0 4>&1 >/dev/null 2>&1', "sh", *flags],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        self.unread, self.session = b"", {}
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

    def press(self, keys):
        """Types the characters. A line feed is the Enter key."""
        for key in keys:
            special = {"\n": {"key": "Enter", "windowsVirtualKeyCode": 13, "text": "\r"}, "\t": {"key": "Tab", "windowsVirtualKeyCode": 9}}
            self.call("Input.dispatchKeyEvent", type="keyDown", **special.get(key, {"text": key}))

    def capture(self):
        return self.call("Page.captureScreenshot")


class Firefox(Tab):
    """Firefox, through WebDriver BiDi. Requires python3-websocket."""
    PROGRAM = "firefox-esr"

    def __init__(self):
        import websocket
        super().__init__()
        (self.profile / "user.js").write_text('user_pref("network.dns.disabled", true);\nuser_pref("network.proxy.type", 0);\n')
        process = self.enter_context(subprocess.Popen(
            [self.PROGRAM, "--headless", "--no-remote", "--profile", self.profile, "--remote-debugging-port", "0"],
            env={**os.environ, "HOME": str(self.profile)}, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True))
        self.callback(process.terminate)
        url = next(line.split()[-1] for line in process.stderr if line.startswith("WebDriver BiDi listening on"))
        threading.Thread(target=process.stderr.read, daemon=True).start()
        self.socket = websocket.create_connection(url + "/session", PATIENCE, suppress_origin=True, http_no_proxy=["*"])
        self.callback(self.socket.close)
        self.call("session.new", capabilities={})
        self.call("session.subscribe", events=["log.entryAdded"])
        self.context = self.call("browsingContext.create", type="tab")

    def call(self, method, **params):
        self.socket.send(json.dumps({"id": 1, "method": method, "params": params}))
        while (message := json.loads(self.socket.recv()))["type"] == "event":
            if message["params"]["type"] == "javascript":
                self.exceptions.append(message["params"])
        assert "result" in message, message
        return message["result"]

    def open(self, url, width=1200, height=736):
        self.call("browsingContext.setViewport", viewport={"width": width, "height": height}, **self.context)
        self.call("browsingContext.navigate", url=url, wait="complete", **self.context)

    def evaluate(self, script):
        outcome = self.call("script.evaluate", target=self.context, awaitPromise=True,
                            expression=f"Promise.resolve(eval({json.dumps(script)})).then(JSON.stringify)")
        return json.loads(outcome.get("result", {}).get("value", "null"))

    def press(self, keys):
        codes = keys.replace("\n", "\ue007").replace("\t", "\ue004")
        actions = [{"type": kind, "value": code} for code in codes for kind in ("keyDown", "keyUp")]
        self.call("input.performActions", actions=[{"type": "key", "id": "keyboard", "actions": actions}], **self.context)

    def capture(self):
        return self.call("browsingContext.captureScreenshot", **self.context)


class Cluster(contextlib.ExitStack):
    """Agents on loopback. The first one is the seed, and serves the page at `url`."""

    def __init__(self, program):
        super().__init__()
        self.program, self.seed = program, None
        self.control = self.reserve_address()
        self.url = f"http://{self.control}/"

    def reserve_address(self):
        # Bound but not listening: that reserves the port, and the agent can still take it.
        reserved = self.enter_context(socket.socket())
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        return "%s:%d" % reserved.getsockname()

    def start_service(self, program, name, **variables):
        """Starts an example that reads its options from the environment. It serves at its `url`."""
        gossip, service = self.reserve_address(), self.reserve_address()
        control = self.reserve_address() if self.seed else self.control
        self.seed = self.seed or gossip
        process = self.enter_context(subprocess.Popen([program], env={
            "LIFERING_NAME": name, "LIFERING_CLUSTER": "shop", "LIFERING_BIND": gossip, "LIFERING_SEEDS": self.seed, "LIFERING_LOG": "off",
            "LIFERING_SERVICE": service, "LIFERING_CONTROL": control, "WINDOW": "1000000", "INSTANCE_IP": "127.0.0.1", **variables}))
        self.callback(process.kill)
        process.url = f"http://{service}/"
        return process

    def start(self, name, *options, serves_page=False):
        options += ("--seeds", self.seed) if self.seed else ()
        options += ("--control", self.control) if serves_page or not self.seed else ()
        agent = self.enter_context(subprocess.Popen(
            [self.program, "--name", name, "--cluster", "shop", "--bind", "127.0.0.1:0", "--profile", "local", "--log", "off",
             "--quit-on-eof", *options], stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        self.callback(agent.kill)
        address = json.loads(agent.stdout.readline())["address"]
        self.seed = self.seed or address
        return agent
