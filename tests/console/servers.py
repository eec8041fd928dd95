"""Runs the processes of a console test on loopback ports."""
import contextlib
import pathlib
import socket
import ssl
import subprocess
import tempfile
import time
import urllib.error
import urllib.request

_TIMEOUT_SECONDS = 60
_CERTIFICATES = pathlib.Path(__file__).resolve().parents[2] / "deploy/local/certificates.sh"


def request(url, body=None, tls=None, **options):
    """Returns the HTTP status, which is 0 if the server is unreachable, and the body."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}),
                                         urllib.request.HTTPSHandler(context=tls))
    try:
        response = opener.open(urllib.request.Request(url, body, **options), None, _TIMEOUT_SECONDS)
    except urllib.error.HTTPError as error:
        response = error
    except OSError as error:
        return 0, str(error)
    with response:
        return response.status, response.read().decode()


def await_true(description, condition, context=lambda: ""):
    deadline = time.monotonic() + _TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out waiting for {description}\n{context()}")
        time.sleep(0.1)


class Servers(contextlib.ExitStack):
    """Named processes. Leaving the `with` block kills them and deletes their files."""

    def __init__(self, programs):
        super().__init__()
        self._programs = programs
        self.directory = pathlib.Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.processes = {}
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # For requests to the admin port.

    def reserve_port(self):
        """The port stays bound, so the kernel does not assign it to a concurrent test."""
        reservation = self.enter_context(socket.socket())
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reservation.bind(("127.0.0.1", 0))
        return reservation.getsockname()[1]

    def _reserve_address(self):
        return f"127.0.0.1:{self.reserve_port()}"

    def start(self, name, command):
        with open(self.directory / f"{name}.log", "w") as log:
            process = self.enter_context(subprocess.Popen(command, stdout=log, stderr=log))
        self.callback(process.kill)
        self.processes[name] = process

    def log(self, name):
        return (self.directory / f"{name}.log").read_text()

    def start_cluster(self, names):
        """Returns the client addresses of the nodes."""
        peers = {name: f"http://{self._reserve_address()}" for name in names}
        addresses = [self._reserve_address() for _ in names]
        for name, address in zip(names, addresses):
            self.start(name, [
                self._programs / "synod-node", f"--name={name}",
                f"--data-dir={self.directory / name}",
                f"--listen-client-urls=http://{address}",
                f"--advertise-client-urls=http://{address}",
                f"--listen-peer-urls={peers[name]}", f"--initial-advertise-peer-urls={peers[name]}",
                "--initial-cluster=" + ",".join(map("=".join, peers.items()))])
        return addresses

    def start_balancer(self, backends, *flags, tls=False):
        """Returns the client address and the URL of the console."""
        address, admin = self._reserve_address(), self._reserve_address()
        if tls:
            subprocess.run([_CERTIFICATES, self.directory, "admin"], check=True)
            self.tls.load_verify_locations(self.directory / "ca.crt")
            self.tls.load_cert_chain(self.directory / "admin.crt", self.directory / "admin.key")
            flags += (f"--admin-cert-file={self.directory}/admin.crt",
                      f"--admin-key-file={self.directory}/admin.key")
        self.start("balancer", [
            self._programs / "synod-balancer", f"--listen={address}", f"--admin-listen={admin}",
            f"--admin-grpc-listen={self._reserve_address()}", f"--backends={','.join(backends)}",
            *flags])
        url = f"{'https' if tls else 'http'}://{admin}"
        await_true("the balancer", lambda: request(url + "/health", tls=self.tls)[0] == 200,
                   lambda: self.log("balancer"))
        return address, url

    def start_load(self, address):
        self.start("load", [
            self._programs / "synod-bench", f"--endpoints={address}", "--operation=mixed",
            "--rate=50", "--keys=10", "--duration=5m"])
