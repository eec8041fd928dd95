"""Traefik with the etcd provider, and a client that sends requests and changes the routing."""
import http.server
import threading

from application import Application, expect_equal
from launch.process import ROOT, free_address, open_url, request, wait_for

TRAEFIK = ROOT / "build/third_party/traefik/bin/traefik"
VERSION_KEY = "traefik/http/middlewares/version/headers/customResponseHeaders/X-Version"


class EchoPath(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(self.path.encode())

    def log_message(self, *_):
        pass


class Traefik(Application):
    name = "traefik"
    prefix = "traefik"
    undo_flags = ("--only-deleted",)  # Keeps the client's concurrent changes.

    def start(self):
        backend = self.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), EchoPath))
        threading.Thread(target=backend.serve_forever, daemon=True).start()
        self.callback(backend.shutdown)
        self._version = 0
        self.balancer.put(VERSION_KEY, str(self._version))
        for key, value in {
            "services/echo/loadBalancer/servers/0/url": f"http://127.0.0.1:{backend.server_port}",
            "routers/shop/rule": "Path(`/shop`)",
            "routers/shop/service": "echo",
            "routers/shop/middlewares/0": "version",
            "routers/blog/rule": "Path(`/blog`)",
            "routers/blog/service": "echo",
        }.items():
            self.balancer.put(f"traefik/http/{key}", value)
        address = free_address()
        self._url = f"http://{address}"
        server = self.start_server(
            "traefik", TRAEFIK, f"--providers.etcd.endpoints={self.balancer.client_address}",
            f"--entryPoints.web.address={address}", "--global.checkNewVersion=false",
            "--log.level=INFO", "--log.noColor")
        server.wait_for_url(f"{self._url}/shop")

    def operate(self):
        with open_url(f"{self._url}/shop") as response:
            expect_equal("the response", response.read(), b"/shop")
            version = int(response.headers["X-Version"])
        # Traefik reads all keys after any event, so overlapping changes would hide a lost event.
        if version == self._version:
            self._version += 1
            self.balancer.put(VERSION_KEY, str(self._version))
        else:
            expect_equal("the version before the pending change", version, self._version - 1)

    def verify(self):
        next_version = self._version + 1
        wait_for(f"Traefik to apply version {next_version}", lambda: self._version > next_version)
        expect_equal("the response", request(f"{self._url}/blog"), (200, "/blog"))

    def damage(self):
        return self.delete_prefix("traefik/http/routers/blog/")

    def is_damaged(self):
        return request(f"{self._url}/blog")[0] == 404
