"""Headless Chromium, driven through the WebDriver protocol with the standard library alone."""

import base64
import json
import os
import re
import shutil
import signal
import subprocess
import tempfile
import time
import urllib.error
import urllib.request

ELEMENT = "element-6066-11e4-a52e-4f735466cecf"
PATIENCE_SECONDS = 60
# No proxy of the environment is between this process and loopback.
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class BrowserError(Exception):
    pass


def program(name):
    path = shutil.which(name)
    if path is None:
        raise SystemExit(f"{name} is not on the PATH: run tests/setup")
    return path


class Browser:
    def __init__(self, port):
        """`port` is a free one for the driver. Given 0, it takes a port of IPv6 and exits if IPv4 has that number in use."""
        self.port = port

    def __enter__(self):
        self.profile = tempfile.TemporaryDirectory(ignore_cleanup_errors=True)
        self.driver = subprocess.Popen([program("chromedriver"), f"--port={self.port}"], stdout=subprocess.PIPE, text=True, start_new_session=True)
        try:
            ports = (re.search(r"successfully on port (\d+)", line) for line in self.driver.stdout)
            self.url = f"http://127.0.0.1:{next(filter(None, ports)).group(1)}/session"
            arguments = ["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
                         "--disable-component-update", "--disable-sync", "--disable-dev-shm-usage", "--no-proxy-server",
                         "--window-size=1360,1000", f"--user-data-dir={self.profile.name}"]
            if os.geteuid() == 0:
                arguments.append("--no-sandbox")
            wanted = {"goog:chromeOptions": {"binary": program("chromium"), "args": arguments}, "goog:loggingPrefs": {"browser": "SEVERE"}}
            self.url += "/" + self.command("", {"capabilities": {"alwaysMatch": wanted}})["sessionId"]
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        os.killpg(self.driver.pid, signal.SIGKILL)
        self.driver.wait()
        self.profile.cleanup()

    def command(self, path, body=None):
        request = urllib.request.Request(self.url + path, None if body is None else json.dumps(body).encode())
        try:
            with OPENER.open(request, timeout=2 * PATIENCE_SECONDS) as answer:
                return json.load(answer)["value"]
        except urllib.error.HTTPError as error:
            raise BrowserError(json.load(error)["value"]["message"]) from None

    def open(self, url):
        self.command("/url", {"url": url})

    def evaluate(self, expression):
        return self.command("/execute/sync", {"script": f"return {expression}", "args": []})

    def until(self, what, attempt):
        """Repeats `attempt` until it returns something: pages load their data, and replace elements when it changes."""
        deadline, last = time.monotonic() + PATIENCE_SECONDS, None
        while time.monotonic() < deadline:
            try:
                if found := attempt():
                    return found
            except BrowserError as error:
                last = error
            time.sleep(0.05)
        raise AssertionError(f"timed out waiting for {what} ({last}); the page says:\n{self.text('body')}\n{self.errors()}")

    def text(self, selector):
        return self.evaluate(f"[...document.querySelectorAll({json.dumps(selector)})].map(found => found.innerText).join('\\n')")

    def wait_for(self, selector, text):
        self.until(f"{text!r} in {selector}", lambda: text in self.text(selector))

    def act(self, using, value, action, body):
        def attempt():
            element = self.command("/element", {"using": using, "value": value})[ELEMENT]
            self.command(f"/element/{element}/{action}", body)
            return True
        self.until(value, attempt)

    def click(self, label, within=""):
        """Clicks the link or the enabled button with this label, below the elements of an XPath."""
        self.act("xpath", f"{within}//*[self::a or self::button][normalize-space()='{label}'][not(@disabled)]", "click", {})

    def type(self, selector, text):
        self.act("css selector", selector, "clear", {})
        self.act("css selector", selector, "value", {"text": text})

    def errors(self):
        """Uncaught exceptions and violations of the page's security policy."""
        return [entry["message"] for entry in self.command("/se/log", {"type": "browser"}) if entry["source"] != "network"]

    def screenshot(self, path):
        with open(path, "wb") as file:
            file.write(base64.b64decode(self.command("/screenshot")))
