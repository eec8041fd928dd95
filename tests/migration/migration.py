"""The fixture of the tests in this directory, with a cluster of etcd and one of Synod.

Each test takes these arguments: BUILD_DIR [--etcd-release=3.5] [UNITTEST_ARGUMENT...]
histories_test.py also takes --seeds N...
"""
import argparse
import contextlib
import http.client
import itertools
import json
import os
import pathlib
import random
import subprocess
import sys
import threading
import unittest
import urllib.error
from concurrent import futures

import grpc

from launch.cluster import Balancer, Cluster, encode
from launch.process import ROOT, TIMEOUT_SECONDS, Process, free_address, open_url, wait_for

PARSER = argparse.ArgumentParser()
PARSER.add_argument("build", type=pathlib.Path)
PARSER.add_argument("--etcd-release")
PARSER.add_argument("--seeds", type=int, nargs="+", default=range(1, 13))
OPTIONS, UNITTEST_ARGUMENTS = PARSER.parse_known_args()
PROGRAMS = pathlib.Path(os.environ.get("SYNOD_E2E_BIN_DIR", OPTIONS.build / "bin")).resolve()
ETCDCTL = ROOT / "build/clients/go/etcdctl"
ETCDUTL = ROOT / "build/clients/go/etcdutl"
ETCD = (subprocess.check_output([ROOT / "tests/bench/newest_etcd.sh", "etcd", OPTIONS.etcd_release],
                                text=True).strip()
        if OPTIONS.etcd_release else ROOT / "build/clients/go/etcd")
ALL_KEYS = {"key": encode("\0"), "range_end": encode("\0")}
# These calls follow each other from the begin of a switch to its last check.
SWITCH_STEPS = ["Switch", "Alarm", "Alarm", "ListLeases", "LeaseLeases", "AuthStatus", "Alarm"]


def put(key, value="value", lease=0):
    return {"key": encode(key), "value": encode(value), "lease": lease}


def rejection(server, path, request):
    """Returns the error message of a call, or an empty string if it succeeds."""
    try:
        server.call(path, request)
    except urllib.error.HTTPError as error:
        with error:
            return json.load(error)["message"]
    return ""


def call_any(cluster, path, request):
    """Repeats a call on the running members until it succeeds."""
    members = itertools.cycle(node for node in cluster.nodes if node.is_running())
    return wait_for(path, lambda: next(members).call(path, request))


def addresses(servers):
    return ",".join(server.client_address for server in servers)


def read(server, key):
    return server.call("kv/range", {"key": encode(key)})["kvs"][0]


def open_stream(server, path, message):
    return open_url(f"http://{server.client_address}/v3/{path}", json.dumps(message))


def next_result(stream):
    message = json.loads(stream.readline())
    assert "result" in message, message
    return message["result"]


def watch(server, key):
    stream = open_stream(server, "watch", {"create_request": {"key": encode(key)}})
    assert next_result(stream)["created"]
    return stream


class Relay:
    """Forwards gRPC calls to a server, and reports the end of each call before the client sees it.

    If `on_response(method, request)` returns true, the response is lost. `suffixes` maps a method
    to bytes that are appended to its responses, where they override fields.
    `on_request(method, request)` runs before a call is forwarded.
    """

    def __init__(self, server, on_response, suffixes=None, on_request=lambda *_: None):
        self._on_request = on_request
        self._suffixes = suffixes or {}
        self.client_address = free_address()
        self._on_response = on_response
        self._channel = grpc.insecure_channel(server.client_address, [
            ("grpc.initial_reconnect_backoff_ms", 100), ("grpc.max_reconnect_backoff_ms", 100),
            ("grpc.enable_http_proxy", 0)])
        self._server = grpc.server(futures.ThreadPoolExecutor(32), handlers=[self])
        self._server.add_insecure_port(self.client_address)
        self._server.start()

    def close(self):
        self._server.stop(0).wait()
        self._channel.close()

    def service(self, details):
        def forward(requests, context):
            request = next(requests)  # Even the watches of synodctl send only one.
            ended = threading.Event()

            def stream():
                yield request
                if details.method.endswith("/Watch"):
                    ended.wait()

            method = details.method.rpartition("/")[2]
            self._on_request(method, request)
            metadata = [item for item in details.invocation_metadata
                        if item.key in ("synod-shard", "token")]
            responses = self._channel.stream_stream(details.method)(stream(), metadata=metadata)
            context.add_callback(lambda: (ended.set(), responses.cancel()))
            try:
                for response in responses:
                    if self._on_response(method, request):
                        context.abort(grpc.StatusCode.UNAVAILABLE, "the response was lost")
                    yield response + self._suffixes.get(method, b"")
            except grpc.RpcError as error:
                context.abort(error.code(), error.details())

        return grpc.stream_stream_rpc_method_handler(forward)


class Writer(threading.Thread):
    """Writes at random, and remembers the acknowledged keys that it never deletes."""

    def __init__(self, servers):
        super().__init__()
        self.acknowledged = []
        self._servers = servers
        self._stopping = threading.Event()

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self._stopping.set()
        self.join()

    def await_writes(self, count):
        target = len(self.acknowledged) + count
        wait_for("writes", lambda: len(self.acknowledged) >= target)

    def run(self):
        choices = random.Random(1)
        for number in itertools.count():
            if self._stopping.wait(0.002):
                return
            member = choices.choice(self._servers)
            key = f"churn/{choices.randrange(20)}"
            try:
                member.put(f"kept/{number}", choices.randbytes(8) * choices.randrange(100))
                self.acknowledged.append(encode(f"kept/{number}"))
                lease = member.call("lease/grant", {"TTL": 2})["ID"] if number % 9 == 0 else 0
                member.call("kv/txn", {"success": [
                    {"request_put": put(key, str(number), lease)},
                    {"request_delete_range": {"key": encode(key + "0"),
                                              "range_end": encode(key + "5")}}]})
            except urllib.error.HTTPError as error:
                error.close()
            except (OSError, http.client.HTTPException):
                pass


class MigrationTest(unittest.TestCase):
    MEMBERS = 3

    def setUp(self):
        self.etcd = self.enterContext(Cluster(PROGRAMS, size=self.MEMBERS))
        for member in self.etcd.nodes:
            member.program = ETCD
        self.synod = self.enterContext(Cluster(PROGRAMS, size=self.MEMBERS))
        self.snapshot = self.synod.directory / "etcd.db"

    def start_etcd(self, *flags):
        for member in self.etcd.nodes:
            member.flags += ["--max-txn-ops=5000", *flags]
            member.start()
        for member in self.etcd.nodes:
            member.wait_for_url(member.metrics_url + "/health")

    def start_etcd_with_tls_and_users(self, *flags):
        """Returns a client's TLS flags, without dashes. Its certificate identifies it as root."""
        tls = self.etcd.directory
        for arguments in (["ca"], ["server", "localhost", "--host=127.0.0.1"], ["client", "root"]):
            subprocess.run([PROGRAMS / "synodctl", "tls", *arguments], cwd=tls, check=True,
                           capture_output=True)
        for member in self.etcd.nodes:
            url = f"https://{member.client_address}"
            member.flags += [f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]
        self.start_etcd(f"--cert-file={tls}/localhost.crt", "--client-cert-auth",
                        f"--key-file={tls}/localhost.key", f"--trusted-ca-file={tls}/ca.crt",
                        *flags)
        files = [f"cacert={tls}/ca.crt", f"cert={tls}/root.crt", f"key={tls}/root.key"]
        client = [f"--{flag}" for flag in files]
        self.etcdctl(*client, "user", "add", "root:secret")
        self.etcdctl(*client, "auth", "enable")
        return files

    def etcdctl(self, *arguments):
        subprocess.run([ETCDCTL, f"--endpoints={self.etcd.nodes[0].client_address}", *arguments],
                       check=True, capture_output=True, timeout=TIMEOUT_SECONDS)

    def start_standby(self, *etcdctl_flags):
        self.etcdctl(*etcdctl_flags, "snapshot", "save", self.snapshot)
        for node in self.synod.nodes:
            result = self.synod.synodctl("migrate", self.snapshot, "--standby",
                                         *node.identity_flags())
            self.assertEqual(result.returncode, 0, result.stderr)
        self.synod.start()

    def migrate(self, *flags):
        """Returns the exit code and the output."""
        result = self.synod.synodctl("migrate", f"--follow={addresses(self.etcd.nodes)}", *flags)
        return result.returncode, result.stdout + result.stderr

    def expect_success(self, text, *flags):
        code, output = self.migrate(*flags)
        self.assertEqual(code, 0, output)
        self.assertIn(text, output)

    def expect_failure(self, text, *flags):
        code, output = self.migrate(*flags)
        self.assertNotEqual(code, 0, output)
        self.assertIn(text, output)

    def start_command(self, etcd_servers, synod_servers, *flags):
        command = Process(PROGRAMS / "synodctl", self.synod.directory / "migrate.log")
        command.flags = ["migrate", f"--follow={addresses(etcd_servers)}",
                         f"--endpoints={addresses(synod_servers)}", *flags]
        self.addCleanup(command.kill)
        command.start()
        return command

    def start_balancer(self, name, *flags):
        balancer = Balancer(self.synod, name)
        balancer.flags += [f"--etcd-endpoints={addresses(self.etcd.nodes)}", *flags]
        self.addCleanup(balancer.kill)
        balancer.start()
        balancer.wait_until_ready()
        return balancer

    def interrupt_at_fence(self, action):
        """Calls action(command) once etcd is fenced, and returns when the command has ended."""
        alarms = itertools.count(1)
        commands = []

        def on_response(method, message):
            # Only an activation begins with the field `action`.
            if method == "Alarm" and message.startswith(b"\x08\x01") and next(alarms) == 2:
                action(wait_for("the command to start", lambda: commands)[0])
            return False

        with contextlib.closing(Relay(self.etcd.nodes[0], on_response)) as relay:
            commands.append(self.start_command([relay], self.synod.nodes, "--switch"))
            wait_for("the command to end", lambda: not commands[0].is_running())
        return commands[0].log_path.read_text()

    @staticmethod
    def contents(cluster):
        """Returns the revision, the keys and the lease IDs."""
        keys = call_any(cluster, "kv/range", ALL_KEYS | {"serializable": True})
        leases = call_any(cluster, "lease/leases", {}).get("leases", [])
        return keys["header"]["revision"], keys.get("kvs"), {lease["ID"] for lease in leases}

    def await_equal_contents(self):
        wait_for("equal contents", lambda: self.contents(self.synod) == self.contents(self.etcd))

    def expect_acknowledged_keys(self, writer):
        stored = {kv["key"] for kv in call_any(self.synod, "kv/range", ALL_KEYS)["kvs"]}
        self.assertLessEqual(set(writer.acknowledged), stored)


def main():
    unittest.main(argv=[sys.argv[0], *UNITTEST_ARGUMENTS])
