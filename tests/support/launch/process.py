"""Child processes, ports and polling for the Python tests and benchmarks."""
import contextlib
import fcntl
import itertools
import os
import pathlib
import shutil
import socket
import ssl
import subprocess
import time
import urllib.error
import urllib.request

ROOT = pathlib.Path(__file__).resolve().parents[3]
TIMEOUT_SECONDS = 60

# Used for all https URLs. A test loads its certificates into this context.
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)

_HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}),
                                    urllib.request.HTTPSHandler(context=TLS))
_PORTS = range(15000, 32000)


def free_address():
    """Returns a loopback address whose port is reserved until this process exits.

    Uses the same ports and lock files as tests/support/process/tcp_ports.cc.
    """
    first = os.getpid() * 37 % len(_PORTS)
    for port in itertools.chain(_PORTS[first:], _PORTS[:first]):
        with contextlib.suppress(OSError), contextlib.ExitStack() as cleanup:
            lock = os.open(f"/tmp/synod-test-port-{port}", os.O_CREAT | os.O_RDWR, 0o666)
            cleanup.callback(os.close, lock)
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            socket.create_server(("127.0.0.1", port)).close()
            cleanup.pop_all()
            return f"127.0.0.1:{port}"
    raise RuntimeError("there is no free port")


def find_tool(name):
    """Returns the path of a program that deploy/packages.sh unpacks or installs."""
    path = shutil.which(name, path=f"{ROOT}/build/third_party/usr/bin:{os.environ['PATH']}")
    if path is None:
        raise FileNotFoundError(f"{name} is missing; run: deploy/packages.sh full")
    return path


def open_url(url, body=None):
    """Sends a GET request, or a POST request if there is a body. Raises OSError on failure."""
    return _HTTP.open(url, body and body.encode(), TIMEOUT_SECONDS)


def fetch(url, body=None):
    """Like open_url(), but returns the response body."""
    with open_url(url, body) as response:
        return response.read().decode()


def request(url, body=None, **options):
    """Returns the HTTP status and the body, even for an error. See urllib.request.Request."""
    try:
        response = open_url(urllib.request.Request(url, body, **options))
    except urllib.error.HTTPError as error:
        response = error
    with response:
        return response.status, response.read().decode()


def wait_for(description, condition, timeout=TIMEOUT_SECONDS, interval=0.1):
    """Polls `condition` and returns its first true result. An OSError counts as false."""
    deadline = time.monotonic() + timeout
    while True:
        try:
            if result := condition():
                return result
        except OSError as error:
            result = error
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out waiting for {description}; last result: {result!r}")
        time.sleep(interval)


class Process:
    """A server. Changes to `program`, `flags` and `environment` apply at the next start."""

    def __init__(self, program, log_path):
        self.program = program
        self.flags = []  # Each replaces the default flag of the same name, if there is one.
        self.environment = {}
        self.log_path = log_path
        self._child = None

    def default_flags(self):
        return []

    def start(self):
        flags = {flag.split("=")[0]: flag for flag in self.default_flags() + self.flags}
        # The servers would interpret these variables as settings.
        inherited = {name: value for name, value in os.environ.items()
                     if not name.startswith(("SYNOD_", "ETCD_"))}
        command = [self.program, *flags.values()]
        with open(self.log_path, "a") as log:
            self._child = subprocess.Popen(
                command, stdout=log, stderr=log, env=inherited | self.environment)

    @property
    def pid(self):
        return self._child.pid

    def is_running(self):
        return self._child is not None and self._child.poll() is None

    def send_signal(self, number):
        self._child.send_signal(number)

    def stop(self):
        """Shuts the server down gracefully."""
        self._child.terminate()
        self._child.wait(TIMEOUT_SECONDS)

    def kill(self):
        if self._child is not None:
            self._child.kill()
            self._child.wait()

    def restart(self):
        self.kill()
        self.start()

    def wait_for_url(self, url):
        """Waits until `url` responds successfully. Fails with the log if the server exits."""
        def responds():
            if not self.is_running():
                raise AssertionError(f"{self.program} has exited:\n{self.log_path.read_text()}")
            return fetch(url)
        wait_for(url, responds)
