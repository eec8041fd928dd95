"""Three nodes and three balancers with TLS and users, and replicas of a service behind them."""
import contextlib
import json
import os
import pathlib
import signal
import ssl
import subprocess
import sys
import threading
import time
import unittest
from concurrent import futures

import grpc

from launch.cluster import Balancer, Cluster, encode
from launch.process import ROOT, TIMEOUT_SECONDS, fetch, free_address, wait_for
from links import Link

sys.path.append(str(ROOT / "examples/shop"))
from register import Store, StoreError  # noqa: E402

BUILD = pathlib.Path(sys.argv.pop(1)).resolve()
PROGRAMS = pathlib.Path(os.environ.get("SYNOD_E2E_BIN_DIR", BUILD / "bin"))
Code = grpc.StatusCode
ROOT_LOGIN = "root:pass wörd%"
UNCONFIRMED = 5  # An exit code of synodctl.


def outcome(method, *arguments, **options):
    """Returns the result of a call, or its status code."""
    try:
        return method(*arguments, **options)
    except grpc.RpcError as error:
        return error.code()


class Door(Balancer):
    def __init__(self, test, name):
        super().__init__(test.cluster, name)
        self.service_address = free_address()
        self.link = threading.Event()
        self.link.set()
        self._test = test
        self._channels = {}
        self.flags = [
            f"--backends={','.join(link.address for link in test.links)}", "--threads=1",
            f"--service-listen={self.service_address}", "--backend-user=balancer:secret",
            f"--backend-trusted-ca-file={test.tls}/ca.crt", f"--trusted-ca-file={test.tls}/ca.crt",
            f"--cert-file={test.tls}/server.crt", f"--key-file={test.tls}/server.key",
            "--slow-start=0s", "--console-controls", "--stored-routes"]

    def start(self):
        self.close_channels()
        super().start()

    def close_channels(self):
        while self._channels:
            self._channels.popitem()[1].close()

    def channel(self, caller="orders", address=None):
        key = caller, address or self.service_address
        if key not in self._channels:
            files = ("ca.crt", f"{caller}.key", f"{caller}.crt")
            self._channels[key] = grpc.secure_channel(
                key[1], grpc.ssl_channel_credentials(*((self._test.tls / f).read_bytes()
                                                       for f in files)),
                [("grpc.enable_retries", 0), ("grpc.initial_reconnect_backoff_ms", 100),
                 ("grpc.max_reconnect_backoff_ms", 100), ("grpc.enable_http_proxy", 0)])
        return self._channels[key]

    def send(self, path="/test.Service/Call", *, caller="orders", address=None,
             timeout=TIMEOUT_SECONDS, **metadata):
        """Returns the address of the replica that has served the call, or the status code."""
        method = self.channel(caller, address).unary_unary(path, None, bytes.decode)
        return outcome(method, b"", timeout=timeout, metadata=list(metadata.items()))

    def open_stream(self, caller="orders", **metadata):
        """Returns the stream, whose attribute `replica` is the address that serves it."""
        method = self.channel(caller).unary_stream("/test.Service/Stream", None, bytes.decode)
        stream = method(b"", timeout=TIMEOUT_SECONDS, metadata=list(metadata.items()))
        stream.replica = next(stream)
        return stream

    def ready_backends(self, pool):
        backends = json.loads(self.get(f"/state?pool={pool}"))["backends"]
        return {backend["address"] for backend in backends if backend["state"] == "ready"}

    @contextlib.contextmanager
    def cut_off(self):
        self.link.clear()
        try:
            yield
        finally:
            self.link.set()


@contextlib.contextmanager
def frozen(process):
    process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        process.send_signal(signal.SIGCONT)


class Replica(grpc.GenericRpcHandler):
    """Responds to any method with its address. `on_call(metadata)` may return an error code."""

    def __init__(self, on_call=lambda _: None):
        self.address = free_address()
        self.calls = []  # The time, the path and the metadata of each.
        self._on_call = on_call
        self.start()

    def start(self):
        self._server = grpc.server(futures.ThreadPoolExecutor(64), [self])
        self._server.add_insecure_port(self.address)
        self._server.start()

    def stop(self, grace=None):
        self._server.stop(grace).wait()

    def service(self, call):
        def respond(_, context):
            metadata = list(call.invocation_metadata)
            self.calls.append((time.monotonic(), call.method, metadata))
            if code := self._on_call(dict(metadata)):
                context.abort(code, "the replica has refused")
            ended = threading.Event()
            is_stream = call.method.endswith("/Stream") and context.add_callback(ended.set)
            yield self.address.encode()
            if is_stream:
                ended.wait()

        is_health_check = call.method.startswith("/grpc.health.")
        return None if is_health_check else grpc.unary_stream_rpc_method_handler(respond)


class FrontDoorTest(unittest.TestCase):
    """Each test has its own cluster, whose balancers have no routes yet."""

    def setUp(self):
        self.cluster = self.enterContext(Cluster(PROGRAMS))
        self.tls = self.cluster.directory / "tls"
        subprocess.run([ROOT / "deploy/local/certificates.sh", self.tls, "server", "orders",
                        "orders-canary", "guest"], timeout=TIMEOUT_SECONDS, check=True,
                       env=os.environ | {"SYNOD_PROGRAMS": str(PROGRAMS)})
        self.doors = []
        self.links = [Link(node.client_address, self.doors) for node in self.cluster.nodes]
        for node, link in zip(self.cluster.nodes, self.links, strict=True):
            self.addCleanup(link.close)
            node.flags = [f"--listen-client-urls=https://{node.client_address}",
                          f"--advertise-client-urls=https://{link.address}", "--bcrypt-cost=4",
                          f"--cert-file={self.tls}/server.crt", f"--key-file={self.tls}/server.key"]
        self.start_nodes()
        self.create_users()
        for _ in range(3):
            self.add_door()

    def run(self, result):
        problems = len(result.errors + result.failures)

        def print_logs():
            if len(result.errors + result.failures) > problems:
                for log in sorted(self.cluster.directory.glob("*.log")):
                    print(f"--- {log.name}", *log.read_text().splitlines()[-15:], sep="\n")
        self.tearDown = print_logs
        super().run(result)

    def start_nodes(self):
        for node in self.cluster.nodes:
            if not node.is_running():
                node.start()
        for node in self.cluster.nodes:
            node.wait_until_ready()

    def create_users(self):
        context = ssl.create_default_context(cafile=self.tls / "ca.crt")
        self._stores = [Store(f"https://{node.client_address}", *ROOT_LOGIN.split(":"), context)
                        for node in self.cluster.nodes]
        self._store_index = 0
        for command in (["user", "add", ROOT_LOGIN], ["user", "add", "balancer:secret"],
                        ["user", "add", "app:secret"], ["role", "add", "synod-balancer"],
                        ["role", "grant-permission", "synod-balancer", "read", "s/", "--prefix"],
                        ["user", "grant-role", "balancer", "synod-balancer"], ["auth", "enable"]):
            self.synodctl(*command, user=None)

    def add_door(self, *flags):
        door = Door(self, f"lb{len(self.doors) + 1}")
        door.flags += flags
        self.doors.append(door)
        self.addCleanup(door.kill)
        self.addCleanup(door.close_channels)
        self.start_door(door)
        return door

    def start_door(self, door):
        door.restart()
        door.wait_for_url(door.metrics_url + "/healthz")

        def is_listed():
            balancers = json.loads(fetch(door.metrics_url + "/balancers")).get("balancers", [])
            return any(balancer["name"].endswith(door.client_address) for balancer in balancers)
        wait_for(f"{door.name} to be listed", is_listed)

    def run_synodctl(self, *arguments, user=ROOT_LOGIN):
        endpoints = ",".join(f"https://{node.client_address}" for node in self.cluster.nodes)
        return subprocess.run(
            [PROGRAMS / "synodctl", f"--endpoints={endpoints}", f"--cacert={self.tls}/ca.crt",
             *([f"--user={user}"] if user else []), *arguments],
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=TIMEOUT_SECONDS,
            check=False)

    def synodctl(self, *arguments, code=0, **options):
        result = self.run_synodctl(*arguments, **options)
        self.assertEqual(result.returncode, code, result.stdout)
        return result.stdout

    def lb(self, *arguments, door=0, **options):
        return self.synodctl(f"--admin=http://{self.doors[door].admin_grpc_address}", "lb",
                             *arguments, **options)

    def store(self, method, request):
        """Calls the JSON gateway of a node as root. After an error, moves to the next node."""
        index = self._store_index
        try:
            return self._stores[index % len(self._stores)].call(method, request)
        except StoreError as error:
            # Many threads may fail at once, which must not lead back to the same node.
            self._store_index = max(self._store_index, index + 1)
            raise OSError(error) from error

    def write_routes(self, pools, routes=None):
        """By default, all calls go to the first pool."""
        path = self.cluster.directory / f"routes-{time.monotonic_ns()}.json"
        routes = routes or [{"name": [{"service": "test.Service"}], "pool": next(iter(pools))}]
        path.write_text(json.dumps({"pools": pools, "routes": routes}, indent=1))
        return str(path)

    def apply(self, pools, routes=None, **options):
        return self.lb("apply", self.write_routes(pools, routes), **options)

    def add_replicas(self, count, **options):
        replicas = [Replica(**options) for _ in range(count)]
        for replica in replicas:
            self.addCleanup(replica.stop)
        return replicas

    def register(self, pool, replica, lease=0):
        self.store("kv/put", {"key": encode(f"s/{pool}/{replica.address}"),
                              "value": encode(replica.address), "lease": lease})

    def deregister(self, pool, replica):
        self.store("kv/deleterange", {"key": encode(f"s/{pool}/{replica.address}")})

    def await_backends(self, pool, replicas):
        for door in self.doors:
            wait_for(f"the backends of {pool} at {door.name}", lambda door=door:
                     door.ready_backends(pool) == {replica.address for replica in replicas})

    def reached(self, doors=None, **options):
        """Returns the outcomes of a few calls through each balancer."""
        return {door.send(**options) for door in doors or self.doors for _ in range(12)}
