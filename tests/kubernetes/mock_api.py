"""A mock of the Kubernetes API on loopback."""
import http.server
import json
import pathlib
import ssl
import subprocess
import threading
from typing import Any

from launch.process import ROOT, Process, wait_for


class MockApi(http.server.HTTPServer):
    """Serves `objects` by their paths, and records POST requests. Use it in a `with` block."""

    def __init__(self, account: pathlib.Path) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.objects: dict[str, Any] = {}
        self.posts: list[tuple[str, Any]] = []
        self.token = "current"
        self.flags = [f"--account-dir={account}",
                      f"--api-server=https://127.0.0.1:{self.server_port}"]
        subprocess.run([ROOT / "deploy/local/certificates.sh", account, "api"], check=True)
        (account / "token").write_text(self.token)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(account / "api.crt", account / "api.key")
        self.socket = tls.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever).start()

    def server_close(self) -> None:
        self.shutdown()
        super().server_close()


class _Handler(http.server.BaseHTTPRequestHandler):
    server: MockApi

    def _respond(self, status: int, value: object) -> None:
        if self.headers["Authorization"] != "Bearer " + self.server.token:
            status, value = 401, {}
        body = json.dumps(value).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def _read_body(self) -> Any:
        return json.loads(self.rfile.read(int(self.headers["Content-Length"])))

    def do_GET(self) -> None:
        """A number in place of an object is the status of a failure."""
        value = self.server.objects.get(self.path, 404)
        self._respond(*((value, {}) if isinstance(value, int) else (200, value)))

    def do_PATCH(self) -> None:
        patch = self._read_body()
        if self.headers["Content-Type"] == "application/merge-patch+json":
            self.server.objects[self.path]["data"].update(patch["data"])
        self.do_GET()

    def do_POST(self) -> None:
        self.server.posts.append((self.path, self._read_body()))
        self._respond(201, {})

    def log_message(self, *_: object) -> None:
        pass


def wait_for_log(process: Process, text: str) -> None:
    def has_text() -> bool:
        is_running = process.is_running()
        log = process.log_path.read_text()
        assert text in log or is_running, log
        return text in log
    wait_for(text, has_text)
