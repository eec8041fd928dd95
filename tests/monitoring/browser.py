"""Drives headless Chromium through ChromeDriver, using the W3C WebDriver protocol."""
import base64
import contextlib
import json
import os
import pathlib
import tempfile

from launch.process import Process, find_tool, free_address, request, wait_for

# Suppresses the next click unless it is on the selected element. endClickGuard() returns whether it
# has done so.
_GUARD_CLICK = """selector => {
  const element = document.querySelector(selector);
  const target = element?.closest("select") ?? element;
  let hasMissed = false;
  const guard = event => {
    hasMissed = !target.contains(event.target);
    if (!hasMissed) return;
    event.preventDefault();
    event.stopPropagation();
  };
  addEventListener("click", guard, { capture: true, once: true });
  window.endClickGuard = () => {
    removeEventListener("click", guard, { capture: true });
    return hasMissed;
  };
}"""


class Browser(contextlib.ExitStack):
    """One browser window, open until the end of the `with` block. Every host name under .test
    resolves to 127.0.0.1."""

    def __init__(self):
        super().__init__()
        directory = pathlib.Path(
            self.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True)))
        port = free_address().split(":")[1]
        driver = Process(find_tool("chromedriver"), directory / "chromedriver.log")
        driver.flags = [f"--port={port}"]
        driver.start()
        self.callback(driver.kill)
        driver.wait_for_url(f"http://127.0.0.1:{port}/status")
        arguments = [
            "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-sync",
            "--disable-background-networking", "--disable-component-update", "--no-proxy-server",
            "--disable-dev-shm-usage", "--hide-scrollbars",
            "--host-resolver-rules=MAP *.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
            f"--user-data-dir={directory / 'profile'}"]
        if os.geteuid() == 0:
            arguments.append("--no-sandbox")  # Chromium's sandbox does not run as root.
        self._url = f"http://127.0.0.1:{port}/session"
        session = self._call("", capabilities={"alwaysMatch": {
            "acceptInsecureCerts": True,
            "goog:chromeOptions": {"binary": find_tool("chromium"), "args": arguments},
            "goog:loggingPrefs": {"browser": "WARNING"}}})
        self._url += "/" + session["sessionId"]
        self.callback(request, self._url, method="DELETE")

    def _call(self, path, **parameters):
        status, body = request(self._url + path, json.dumps(parameters).encode())
        if status != 200:
            raise RuntimeError(f"WebDriver command {path} failed: {body[:500]}")
        return json.loads(body)["value"]

    def _devtools(self, command, **parameters):
        return self._call("/goog/cdp/execute", cmd=command, params=parameters)

    def _element(self, selector):
        (element,) = self._call("/element", using="css selector", value=selector).values()
        return f"/element/{element}"

    def emulate(self, width=1360, color_scheme="light"):
        self._devtools("Emulation.setDeviceMetricsOverride", width=width, height=800,
                       deviceScaleFactor=1, mobile=width < 600)
        self._devtools("Emulation.setEmulatedMedia",
                       features=[{"name": "prefers-color-scheme", "value": color_scheme}])

    def open(self, url):
        self._call("/url", url=url)

    def reload(self):
        self._call("/refresh")

    def allow_clipboard(self):
        self._devtools("Browser.grantPermissions",
                       permissions=["clipboardReadWrite", "clipboardSanitizedWrite"])

    def evaluate(self, expression):
        """Returns the value of a JavaScript expression, or the result if it is a promise."""
        return self._call("/execute/sync", script=f"return {expression}", args=[])

    def text(self, selector):
        """Returns the rendered text of all matching elements."""
        return " ".join(self.evaluate(f"[...document.querySelectorAll({selector!r})]"
                                      ".map(element => element.innerText).join(' ')").split())

    def click(self, selector):
        """WebDriver locates an element before it clicks, and a refresh of the page can move the
        element in between. Such a click is discarded and repeated."""
        def hits():
            self.evaluate(f"({_GUARD_CLICK})({selector!r})")
            self._call(self._element(selector) + "/click")
            return not self.evaluate("window.endClickGuard?.()")
        wait_for(f"a click on {selector}", hits)

    def type(self, selector, text):
        self._call(self._element(selector) + "/clear")
        self._call(self._element(selector) + "/value", text=text)

    def press(self, keys):
        """Sends each key to the element that has the focus."""
        actions = [{"type": kind, "value": key} for key in keys for kind in ("keyDown", "keyUp")]
        self._call("/actions", actions=[{"type": "key", "id": "keyboard", "actions": actions}])

    def take_errors(self):
        """Returns the script errors, failed requests and policy violations since the last call."""
        return [entry["message"] for entry in self._call("/se/log", type="browser")]

    def screenshot(self, path):
        page = self._devtools("Page.getLayoutMetrics")["cssContentSize"]
        image = self._devtools("Page.captureScreenshot", captureBeyondViewport=True,
                               clip={**page, "scale": 1})
        path.write_bytes(base64.b64decode(image["data"]))
