#!/usr/bin/env -S python3 -B
"""Tests `synodctl migrate --follow` between three members of etcd and three of Synod.

    follow_test.py BUILD_DIR [--etcd-release=3.5] [UNITTEST_ARGUMENT...]
"""
import argparse
import contextlib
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

from launch.cluster import Cluster, encode
from launch.process import ROOT, TIMEOUT_SECONDS, Process, fetch, free_address, wait_for

PARSER = argparse.ArgumentParser()
PARSER.add_argument("build", type=pathlib.Path)
PARSER.add_argument("--etcd-release")
OPTIONS, UNITTEST_ARGUMENTS = PARSER.parse_known_args()
PROGRAMS = pathlib.Path(os.environ.get("SYNOD_E2E_BIN_DIR", OPTIONS.build / "bin")).resolve()
ETCDCTL = ROOT / "build/clients/go/etcdctl"
ETCD = (subprocess.check_output([ROOT / "tests/bench/newest_etcd.sh", "etcd", OPTIONS.etcd_release],
                                text=True).strip()
        if OPTIONS.etcd_release else ROOT / "build/clients/go/etcd")
ALL_KEYS = {"key": encode("\0"), "range_end": encode("\0")}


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


class Relay:
    """Forwards gRPC calls to a server, and reports the end of each call before the client sees it.

    If `on_response(method, request)` returns true, the response is lost.
    """

    def __init__(self, server, on_response):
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

            responses = self._channel.stream_stream(details.method)(stream())
            context.add_callback(lambda: (ended.set(), responses.cancel()))
            try:
                for response in responses:
                    if self._on_response(details.method.rpartition("/")[2], request):
                        context.abort(grpc.StatusCode.UNAVAILABLE, "the response was lost")
                    yield response
            except grpc.RpcError as error:
                context.abort(error.code(), error.details())

        return grpc.stream_stream_rpc_method_handler(forward)


class Writer(threading.Thread):
    """Changes etcd at random, and remembers the acknowledged keys that it never deletes."""

    def __init__(self, etcd):
        super().__init__()
        self.acknowledged = []
        self._etcd = etcd
        self._stopping = threading.Event()

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self._stopping.set()
        self.join()

    def await_writes(self, count):
        target = len(self.acknowledged) + count
        wait_for("writes to etcd", lambda: len(self.acknowledged) >= target)

    def run(self):
        choices = random.Random(1)
        for number in itertools.count():
            if self._stopping.wait(0.002):
                return
            member = choices.choice(self._etcd.nodes)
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
            except OSError:
                pass


class MigrationTest(unittest.TestCase):
    def setUp(self):
        self.etcd = self.enterContext(Cluster(PROGRAMS))
        for member in self.etcd.nodes:
            member.program = ETCD
        self.synod = self.enterContext(Cluster(PROGRAMS))
        self.snapshot = self.synod.directory / "etcd.db"

    def start_etcd(self, *flags):
        for member in self.etcd.nodes:
            member.flags += ["--max-txn-ops=5000", *flags]
            member.start()
        for member in self.etcd.nodes:
            member.wait_for_url(member.metrics_url + "/health")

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


class FollowTest(MigrationTest):
    def test_follows_through_restarts_large_deletes_and_compactions(self):
        self.start_etcd()
        for lease in (1, 2):
            call_any(self.etcd, "lease/grant", {"ID": lease, "TTL": 600})
        with Writer(self.etcd) as writer:
            writer.await_writes(20)
            self.start_standby()
            follower = self.start_command(self.etcd.nodes, self.synod.nodes)
            for batch in range(20):
                puts = [put(f"many/{batch}/{i}", lease=0 if i % 20 else 2) for i in range(5000)]
                call_any(self.etcd, "kv/txn", {"success": [{"request_put": p} for p in puts]})
            call_any(self.etcd, "kv/put", put("large", os.urandom(1_500_000), lease=1))
            call_any(self.etcd, "lease/revoke", {"ID": 2})

            for server in (self.etcd.leader(), self.synod.leader(), follower):
                server.restart()
                writer.await_writes(20)
            deletion = call_any(self.etcd, "kv/deleterange",
                                {"key": encode("many/"), "range_end": encode("many0")})
            self.expect_success("Equal at revision", "--verify")
            revision = int(deletion["header"]["revision"])
            call_any(self.etcd, "kv/compaction", {"revision": revision})
            writer.await_writes(20)
        self.await_equal_contents()

        def read(cluster, at):
            return rejection(cluster.nodes[0], "kv/range",
                             ALL_KEYS | {"serializable": True, "revision": at})
        wait_for("the compaction", lambda: "compacted" in read(self.synod, revision - 1))
        self.assertEqual(read(self.synod, revision), "")
        self.assertTrue(follower.is_running(), follower.log_path.read_text())
        self.assertRegex(follower.log_path.read_text(), r"Revision \d+, \d+ behind etcd")

    def test_standby_serves_only_serializable_reads_and_expires_no_lease(self):
        self.start_etcd()
        call_any(self.etcd, "lease/grant", {"ID": 1, "TTL": 600})
        call_any(self.etcd, "kv/put", put("key", lease=1))
        self.start_standby()
        for path, request in (("kv/put", put("key")), ("kv/range", ALL_KEYS),
                              ("lease/grant", {"TTL": 5}), ("lease/revoke", {"ID": 1}),
                              ("lease/timetolive", {"ID": 1}), ("auth/role/add", {"name": "r"}),
                              ("election/leader", {"name": encode("election")}),
                              ("lock/lock", {"name": encode("lock"), "lease": 1})):
            self.assertIn("standby of etcd", rejection(self.synod.balancer, path, request))

        # The standby holds the short lease until the follower brings its end.
        call_any(self.etcd, "lease/grant", {"ID": 2, "TTL": 3})
        call_any(self.etcd, "kv/put", put("short", lease=2))
        self.expect_success("Equal", "--verify")
        held = self.contents(self.synod)
        call_any(self.etcd, "lease/grant", {"ID": 3, "TTL": 5})
        wait_for("both expiries", lambda: self.contents(self.etcd)[2] == {"1"})
        self.assertEqual(self.contents(self.synod), held)
        self.expect_success("1 keys, 1 leases", "--verify")

        survivor = self.synod.nodes[0]
        survivor.stop()
        result = self.synod.synodctl("recover", survivor.data_dir,
                                     f"--data-dir={self.synod.directory / 'recovered'}")
        self.assertIn("belongs to a standby", result.stderr)

    def test_explains_what_it_cannot_follow(self):
        self.start_etcd("--max-request-bytes=4000000")
        call_any(self.etcd, "kv/put", put("key"))
        self.start_standby()

        with Cluster(PROGRAMS, size=1) as other:
            other.nodes[0].program = ETCD
            other.nodes[0].start()
            call_any(other, "kv/put", put("key", "another value"))
            result = self.synod.synodctl("migrate", f"--follow={addresses(other.nodes)}")
            self.assertIn("not a copy of this etcd cluster: the key key differs", result.stderr)
            self.expect_success("Equal", "--verify")
            call_any(self.etcd, "kv/put", put("key", "next"))
            self.expect_success("Equal", "--verify")
            result = self.synod.synodctl("migrate", f"--follow={addresses(other.nodes)}")
            self.assertIn("the standby follows etcd cluster", result.stderr)

        call_any(self.etcd, "kv/put", put("huge", os.urandom(3_000_000)))
        self.expect_failure("raise --max-request-bytes")
        for node in self.synod.nodes:
            node.flags.append("--max-request-bytes=4000000")
            node.restart()
        self.expect_success("2 keys", "--verify")

        call_any(self.etcd, "kv/put", put("k" * 9000))
        self.expect_failure("key is too long")
        revision = call_any(self.etcd, "kv/put", put("key"))["header"]["revision"]
        for member in self.etcd.nodes:
            rejection(member, "kv/compaction", {"revision": revision})
        self.expect_failure("etcd has compacted its history")
        self.expect_failure("etcd has compacted its history", "--switch")
        self.assertEqual(rejection(self.etcd.nodes[0], "kv/put", put("key")), "")

    def test_follows_over_tls_with_users_and_detects_their_change(self):
        tls = self.etcd.directory
        for arguments in (["ca"], ["server", "localhost", "--host=127.0.0.1"], ["client", "tool"]):
            subprocess.run([PROGRAMS / "synodctl", "tls", *arguments], cwd=tls, check=True,
                           capture_output=True)
        for member in self.etcd.nodes:
            url = f"https://{member.client_address}"
            member.flags += [f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]
        self.start_etcd(f"--cert-file={tls}/localhost.crt", "--auth-token-ttl=1",
                        f"--key-file={tls}/localhost.key", f"--trusted-ca-file={tls}/ca.crt")
        files = [f"cacert={tls}/ca.crt", f"cert={tls}/tool.crt", f"key={tls}/tool.key"]
        client = [f"--{flag}" for flag in files]
        self.etcdctl(*client, "user", "add", "root:secret")
        self.etcdctl(*client, "auth", "enable")
        client.append("--user=root:secret")
        self.start_standby(*client)

        flags = [f"--etcd-{flag}" for flag in files]
        self.expect_failure("user name is empty", *flags, "--verify")
        flags.append("--user=root:secret")
        self.etcdctl(*client, "put", "key", "value")
        self.expect_success("1 keys", *flags, "--verify")
        self.etcdctl(*client, "user", "add", "other:secret")
        self.expect_failure("users or roles have changed", *flags)
        self.expect_failure("users or roles have changed", *flags, "--switch")


class SwitchTest(MigrationTest):
    def test_switch_keeps_writes_revisions_and_leases(self):
        self.start_etcd()
        self.start_standby()
        follower = self.start_command(self.etcd.nodes, self.synod.nodes)
        with Writer(self.etcd) as writer:
            writer.await_writes(50)
            call_any(self.etcd, "lease/grant", {"ID": 1, "TTL": 600})
            call_any(self.etcd, "kv/put", put("lock", lease=1))
            self.expect_success("Switched", "--switch")
        self.expect_acknowledged_keys(writer)
        # etcd raises this alarm by itself if it is full.
        call_any(self.etcd, "maintenance/alarm",
                 {"action": "ACTIVATE", "memberID": 1, "alarm": "NOSPACE"})
        self.assertIn("corrupt", rejection(self.etcd.nodes[1], "kv/deleterange", ALL_KEYS))

        revision = call_any(self.etcd, "kv/range", ALL_KEYS)["header"]["revision"]
        final = ALL_KEYS | {"revision": revision}
        self.assertEqual(self.synod.balancer.call("kv/range", final)["kvs"],
                         call_any(self.etcd, "kv/range", final)["kvs"])
        lease = self.synod.balancer.call("lease/timetolive", {"ID": 1, "keys": True})
        self.assertEqual((lease["grantedTTL"], lease["keys"]), ("600", [encode("lock")]))
        wait_for("the short leases to expire", lambda: self.contents(self.synod)[2] == {"1"})
        self.synod.balancer.put("next", "value")

        wait_for("the follower to end", lambda: not follower.is_running())
        self.assertIn("Switched", follower.log_path.read_text())
        self.expect_success("Switched", "--switch")
        self.expect_failure("the switch is committed", "--abort")

    def test_any_process_may_die_at_any_step(self):
        self.start_etcd()
        self.start_standby()
        self.on_response = lambda *_: False
        relays = [[self.enterContext(contextlib.closing(
                       Relay(node, lambda *call: self.on_response(*call))))
                   for node in cluster.nodes] for cluster in (self.etcd, self.synod)]
        # These calls follow each other from the begin of a switch to its last check.
        steps = ["Switch", "Alarm", "Alarm", "ListLeases", "LeaseLeases", "AuthStatus", "Alarm"]

        with Writer(self.etcd) as writer:
            for count, victim in itertools.product(range(1, len(steps) + 1),
                                                   ["command", "etcd", "synod"]):
                self.interrupt_switch(relays, steps, count, victim)
                writer.await_writes(3)

            # A repeated command finishes the switch, even if it never learns of its commit.
            self.interrupt_switch(relays, steps, 3, "command", aborts=False)
            switch_calls = itertools.count(1)
            self.on_response = lambda method, _: method == "Switch" and next(switch_calls) == 2
            command = self.start_command(*relays, "--switch")
            wait_for("the switch", lambda: not command.is_running())
            self.assertIn("Switched", command.log_path.read_text())
        self.expect_acknowledged_keys(writer)
        self.assertIn("corrupt", rejection(self.etcd.nodes[0], "kv/put", put("late")))

    def interrupt_switch(self, relays, steps, count, victim, aborts=True):
        """Kills `victim` after `count` steps, and the command after all of them."""
        done = []
        killed = []

        def on_response(method, _):
            if len(done) == len(steps) or method != steps[len(done)]:
                return False
            done.append(method)
            if len(done) == count and victim != "command":
                killed.append(getattr(self, victim).leader())
                killed[0].kill()
            if len(done) == (count if victim == "command" else len(steps)):
                wait_for("the command to start", lambda: commands)[0].kill()
            return False

        commands = []
        self.on_response = on_response
        commands.append(self.start_command(*relays, "--switch"))
        wait_for("the interruption", lambda: not commands[0].is_running())
        self.assertGreaterEqual(len(done), count, commands[0].log_path.read_text())
        for leader in killed:
            self.assertEqual(done, steps, commands[0].log_path.read_text())
            leader.start()
            wait_for("the member", lambda member=leader: fetch(member.metrics_url + "/metrics"))

        rejections = [(self.synod, "standby"), (self.etcd, "corrupt")]
        for cluster, message in rejections if len(done) >= 3 else rejections[:1]:
            wait_for(message, lambda cluster=cluster, message=message:
                     message in rejection(cluster.leader(), "kv/put", put("probe")))
        if aborts:
            self.expect_success("etcd is not fenced", "--abort")


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *UNITTEST_ARGUMENTS])
