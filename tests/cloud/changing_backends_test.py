#!/usr/bin/env python3
"""Tests the balancer in front of generic backends that come and go, with a real gRPC client."""
import collections
import contextlib
import json
import queue
import signal
import socket
import subprocess
import threading
import time

from cloud_test_case import BUILD, PROGRAMS, CloudTestCase, main

import grpc
from google.protobuf.wrappers_pb2 import StringValue
from launch.cluster import Server
from launch.process import ROOT, TIMEOUT_SECONDS, Process, free_address, wait_for

GO_PROGRAMS = ROOT / "build/clients/go"
CODEC = (lambda text: StringValue(value=text).SerializeToString(),
         lambda message: StringValue.FromString(message).value)


class ChangingBackendsTest(CloudTestCase):
    def setUp(self):
        super().setUp()
        self.address = free_address()
        self.port = self.address.split(":")[1]

    def start_backend(self, host=1, name="backend", authority=()):
        backend = Process(GO_PROGRAMS / "backend", self.directory / "backend.log")
        backend.flags = [f"127.0.0.{host}:{self.port}", name, *authority]
        backend.start()
        self.addCleanup(backend.kill)
        wait_for(name, lambda: socket.create_connection((f"127.0.0.{host}", self.port))).close()
        return backend

    def set_record(self, name, host):
        (self.directory / "record").write_text(f"127.0.0.{host}")
        (self.directory / "record").rename(self.directory / name)

    def start_balancer(self, config):
        self.balancer = balancer = Server(PROGRAMS / "synod-balancer", "balancer", self.directory)
        self.admin_address = free_address()
        path = self.directory / "balancer.json"
        path.write_text(json.dumps(config))
        balancer.flags = [f"--config-file={path}", f"--listen={balancer.client_address}",
                          f"--admin-listen={balancer.metrics_address}",
                          f"--admin-grpc-listen={self.admin_address}"]
        balancer.environment = {"LD_PRELOAD": str(BUILD / "tests/e2e/libfaulty_resolver.so"),
                                "RESOLVER_RECORDS_DIR": str(self.directory)}
        balancer.start()
        self.addCleanup(balancer.kill)
        balancer.wait_until_ready()
        self.channel = self.enterContext(grpc.insecure_channel(balancer.client_address))

    def start_single_pool(self, **settings):
        self.start_balancer({"generic": True, "backends": self.address} | settings)

    def call(self, path="/test.Echo/Say"):
        """Returns the name of the backend, or the status code and its message."""
        try:
            return self.channel.unary_unary(path, *CODEC)("", timeout=TIMEOUT_SECONDS)
        except grpc.RpcError as error:
            return f"{error.code().name}: {error.details()}"

    @contextlib.contextmanager
    def load(self):
        """Counts the results of continuous calls."""
        results = collections.Counter()
        done = threading.Event()

        def run():
            while not done.wait(0.005):
                results[self.call()] += 1

        thread = threading.Thread(target=run)
        thread.start()
        try:
            yield results
        finally:
            done.set()
            thread.join()

    def status(self):
        return self.try_ctl("lb", "status", f"--admin={self.admin_address}").stdout

    def test_rolling_replacements_behind_dns_fail_no_call(self):
        backend = self.start_backend(1, "1")
        self.set_record("s.test", 1)
        self.start_single_pool(backends=f"dns:///s.test:{self.port}")
        with self.load() as results:
            for host in range(2, 22):
                old, backend = backend, self.start_backend(host, str(host))
                self.set_record("s.test", host)
                time.sleep(1)  # The overlap, which is too short for the periodic lookup.
                old.stop()
                wait_for("the new backend", lambda: results[str(host)])
        self.assertEqual([result for result in results if not result.isdigit()], [])

    def test_calls_wait_for_restarting_backend(self):
        for route in ({}, {"waitForReady": True}):
            backend = self.start_backend(name="old")
            self.start_single_pool(routes=[route])
            with self.load() as results:
                wait_for("a call", lambda: results)
                backend.stop()
                wait_for("the outage", lambda: "0 of 1" in self.status())
                backend = self.start_backend(name="new")
                wait_for("the new backend", lambda: results["new"])
            self.assertEqual(set(results), {"old", "new"})
            backend.stop()

    def test_route_can_fail_fast(self):
        backend = self.start_backend()
        self.start_single_pool(routes=[{"waitForReady": False}])
        backend.stop()
        self.assertRegex(self.call(), "^UNAVAILABLE")

    def test_waiting_call_ends_with_its_pool(self):
        backend = self.start_backend()
        self.start_balancer({"pools": {"a": {"backends": self.address}},
                             "routes": [{"waitForReady": True}]})
        backend.stop()
        call = self.channel.unary_unary("/test.Echo/Say", *CODEC).future("")
        wait_for("the call",
                 lambda: json.loads(self.balancer.get("/state"))["proxy"]["streams_open"])
        (self.directory / "balancer.json").write_text(
            json.dumps({"pools": {"b": {"backends": self.address}}}))
        self.balancer.send_signal(signal.SIGHUP)
        self.assertEqual(call.exception(TIMEOUT_SECONDS).code(), grpc.StatusCode.UNAVAILABLE)

    def test_message_limits(self):
        self.start_backend()
        self.start_single_pool(routes=[{"maxRequestMessageBytes": 10}])
        stream = self.channel.stream_stream("/test.Echo/Say", *CODEC)
        self.assertEqual(len(list(stream(iter(["x" * 8] * 5)))), 5)
        with self.assertRaisesRegex(grpc.RpcError, "maxRequestMessageBytes"):
            list(stream(iter(["x"] * 5 + ["x" * 9])))
        disguised = subprocess.run(
            ["curl", "-s", "--http2-prior-knowledge", "-d", "x" * 11,
             f"http://{self.balancer.client_address}/test.Echo/Say"],
            capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)
        self.assertIn("serves gRPC", disguised.stdout)
        self.start_single_pool(routes=[{"maxResponseMessageBytes": 3}])
        self.assertRegex(self.call(), "^RESOURCE_EXHAUSTED.*maxResponseMessageBytes")

    def test_deleted_canary_gets_no_calls(self):
        self.start_backend(1, "stable")
        canary = self.start_backend(2, "canary")
        self.set_record("canary.test", 2)
        self.start_balancer({"pools": {"stable": {"backends": self.address},
                                       "canary": {"backends": f"dns:///canary.test:{self.port}"}},
                             "routes": [{"split": {"stable": 80, "canary": 20}}]})
        with self.load() as results:
            wait_for("the canary", lambda: results["canary"])
            canary.stop()
            (self.directory / "canary.test").unlink()
            wait_for("the lookup", lambda: "127.0.0.2" not in self.status())
            self.start_backend(2, "unrelated")
            self.assertEqual({self.call() for _ in range(200)}, {"stable"})
        self.assertEqual(set(results), {"stable", "canary"})

    def test_failing_route_is_not_healthy(self):
        self.start_backend()
        for routes, finding in (
                ([{}], r"Degraded: all calls fail for route \*"),
                ([{"name": [{"service": "test.Ohter"}]}], "Warning: calls match no route")):
            self.start_balancer({"pools": {"a": {"backends": self.address}}, "routes": routes})
            for _ in range(5):
                self.assertRegex(self.call(path="/test.Other/Say"), "^UNIMPLEMENTED")
            status = self.status()
            self.assertRegex(status, finding)
            self.assertRegex(status, r"5 +5 +UNIMPLEMENTED for /test.Other/Say")

    def test_doctor_does_not_make_a_route_fail(self):
        self.start_backend()
        self.start_single_pool()
        for _ in range(5):
            self.ctl("doctor", f"--endpoints={self.balancer.client_address}")

    def test_loop_of_balancers_ends(self):
        self.start_single_pool(**{"health-check": False})
        first = self.balancer
        self.start_single_pool(backends=first.client_address, **{"health-check": False})
        path = self.directory / "balancer.json"
        path.write_text(path.read_text().replace(first.client_address,
                                                 self.balancer.client_address))
        first.send_signal(signal.SIGHUP)
        wait_for("the limit", lambda: "too many proxies" in self.call())

    def test_connection_age_breaks_no_call(self):
        self.start_backend()
        self.start_single_pool(**{"max-connection-age": "200ms"})
        requests = queue.Queue()
        stream = self.channel.stream_stream("/test.Echo/Say", *CODEC)(iter(requests.get, None))
        states = []
        self.channel.subscribe(states.append)
        with self.load() as results:
            wait_for("new connections", lambda: states.count(grpc.ChannelConnectivity.READY) > 5)
        self.channel.unsubscribe(states.append)
        self.assertEqual(set(results), {"backend"})
        for request in ("", None):
            requests.put(request)
        self.assertEqual(list(stream), ["backend"])

    def test_load_report_reaches_client_unless_policy_uses_it(self):
        self.start_backend()
        for policy, expected in (("performance", True), ("weighted", False)):
            self.start_single_pool(policy=policy)
            port = self.balancer.client_address.split(":")[1]
            result = subprocess.run(
                [GO_PROGRAMS / "interop_client", "--test_case=orca_per_rpc", f"--server_port={port}",
                 '--service_config_json={"loadBalancingConfig":'
                 '[{"test_backend_metrics_load_balancer":{}}]}'],
                capture_output=True, timeout=TIMEOUT_SECONDS, check=False)
            self.assertEqual(result.returncode == 0, expected, result.stderr)

    def test_authority_selects_backend_behind_ingress(self):
        self.start_backend(authority=["echo.example"])
        self.start_single_pool(**{"backend-authority": "echo.example"})
        self.assertEqual(self.call(), "backend")


main()
