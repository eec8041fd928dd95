#!/usr/bin/env -S python3 -B
"""Tests the spans of the balancer, the nodes and the shop in the OpenTelemetry Collector.

    spans_test.py BUILD_DIR [UNITTEST_ARGUMENT...]
"""
import contextlib
import importlib
import json
import os
import pathlib
import secrets
import shutil
import signal
import subprocess
import sys
import unittest
from concurrent import futures

import grpc

import collector
from launch.cluster import Cluster, encode
from launch.process import ROOT, TIMEOUT_SECONDS, Process, free_address, request, wait_for

BUILD = pathlib.Path(sys.argv.pop(1)).resolve()
PROGRAMS = pathlib.Path(os.environ.get("SYNOD_E2E_BIN_DIR", BUILD / "bin"))
SHOP = ROOT / "examples/shop"
CALLER_SPAN = "5e1f0a8c3b7d2946"
PUT = "etcdserverpb.KV/Put"
FAST_EXPORT = {"OTEL_BSP_SCHEDULE_DELAY": "50"}


def new_trace(flags="01"):
    """Returns the ID and the metadata."""
    trace = secrets.token_hex(16)
    return trace, {"traceparent": f"00-{trace}-{CALLER_SPAN}-{flags}"}


def named(spans, name, **fields):
    return [span for span in spans if span.name == name
            and all(getattr(span, field) == value for field, value in fields.items())]


def is_connected(spans):
    ids = {span.id for span in spans} | {CALLER_SPAN}
    return all(span.parent in ids for span in spans)


@contextlib.contextmanager
def frozen(process):
    process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        process.send_signal(signal.SIGCONT)


class TracedClusterTest(unittest.TestCase):
    def setUp(self):
        self.cluster = cluster = self.enterContext(Cluster(PROGRAMS))
        self.tls = cluster.directory / "tls"
        subprocess.run([ROOT / "deploy/local/certificates.sh", self.tls, "server"], check=True,
                       timeout=TIMEOUT_SECONDS, env=os.environ | {"SYNOD_PROGRAMS": str(PROGRAMS)})
        self.collector = collector.Collector(cluster.directory, self.tls)
        self.addCleanup(self.collector.kill)
        self.collector.start()

        for node in cluster.nodes:
            node.delay_file = cluster.directory / f"{node.name}.delay"
            node.environment = FAST_EXPORT | {
                "OTEL_EXPORTER_OTLP_ENDPOINT": f"http://{self.collector.address}",
                "LD_PRELOAD": str(BUILD / "tests/e2e/libslow_disk.so"),
                "SLOW_DISK_FILE": str(node.delay_file)}
        cluster.balancer.environment = dict(FAST_EXPORT)
        cluster.balancer.flags = [
            f"--otlp-endpoint=https://{self.collector.tls_address}",
            f"--otlp-trusted-ca-file={self.tls}/ca.crt", f"--otlp-cert-file={self.tls}/server.crt",
            f"--otlp-key-file={self.tls}/server.key"]

    def put(self, server, headers, key="key"):
        body = json.dumps({"key": encode(key), "value": encode("hidden value")}).encode()
        return request(f"http://{server.client_address}/v3/kv/put", body, headers=headers)[0]

    def await_trace(self, trace, is_complete):
        """Returns the spans once they are complete and connected."""
        def read():
            spans = self.collector.spans(trace)
            return spans and is_complete(spans) and is_connected(spans) and spans
        try:
            return wait_for(f"the trace {trace}", read)
        except AssertionError:
            print(*self.collector.spans(trace), sep="\n")
            raise

    def trace_put(self, server):
        trace, headers = new_trace()
        self.assertEqual(self.put(server, headers), 200)
        return self.await_trace(
            trace, lambda spans: named(spans, "propose") and named(spans, "apply"))


class StoreTest(TracedClusterTest):
    def test_put_has_a_span_for_each_step_and_no_data(self):
        self.cluster.start()
        leader = self.cluster.leader()
        spans = self.trace_put(self.cluster.balancer)
        [door] = named(spans, PUT, service="synod-balancer", kind="server")
        [attempt] = named(spans, PUT, kind="client")
        [node] = named(spans, PUT, service="synod-node")
        self.assertEqual([door.parent, attempt.parent, node.parent],
                         [CALLER_SPAN, door.id, attempt.id])
        self.assertEqual([attempt.attributes["synod.backend"], node.instance], [leader.name] * 2)
        self.assertEqual(door.attributes["rpc.status_code"], "OK")
        self.assertEqual(
            {span.name for span in spans if span.parent == node.id},
            {"queue", "sync", "quorum", "apply_wait", "apply", "respond", "propose"})
        [proposal] = named(spans, "propose")
        self.assertEqual({span.name for span in spans if span.parent == proposal.id},
                         {"vote n1", "vote n2", "vote n3"})
        for secret in ("hidden", encode("hidden value")):
            self.assertNotIn(secret, self.collector.output.read_text())

    def test_stalled_disk_shows_at_its_member(self):
        self.cluster.start()
        stalled, other = self.cluster.followers()
        stalled.delay_file.write_text("20000")
        for server in (self.cluster.balancer, other):
            votes = [span for span in self.trace_put(server) if span.name.startswith("vote")]
            self.assertEqual(max(votes, key=lambda vote: vote.seconds).name, f"vote {stalled.name}")
            self.assertEqual([vote.attributes["synod.member"] for vote in votes if vote.has_failed],
                             [stalled.name])

    def test_malformed_traceparent_starts_a_new_trace(self):
        self.cluster.start()
        malformed = ["", "00", f"00-{'0' * 32}-{CALLER_SPAN}-01", f"ff-{'1' * 32}-{CALLER_SPAN}-01",
                     f"00-{'G' * 32}-{CALLER_SPAN}-01", "\xff" * 55, "0" * 8000]
        for value in malformed:
            self.assertEqual(self.put(self.cluster.balancer, {"traceparent": value}), 200)
        wait_for("the traces", lambda: len(
            named(self.collector.spans(), PUT, service="synod-balancer", parent="")
        ) == len(malformed))
        for root in named(self.collector.spans(), PUT, parent=""):
            wait_for("the node's span", lambda trace=root.trace: named(
                self.collector.spans(trace), PUT, service="synod-node"))

    def test_caller_decides_and_cannot_exceed_the_rate(self):
        self.cluster.balancer.flags.append("--trace-max-rate=1")
        self.cluster.start()
        unsampled, headers = new_trace(flags="00")
        self.put(self.cluster.balancer, headers)
        trace, headers = new_trace()
        for _ in range(200):
            self.put(self.cluster.balancer, headers)
        self.cluster.balancer.stop()  # Sends the remaining spans.

        spans = self.await_trace(
            trace, lambda spans: len(named(spans, PUT, service="synod-node")) == 200)
        traced = named(spans, PUT, service="synod-balancer", kind="server")
        seconds = (max(span.end for span in spans) - min(span.start for span in spans)) / 1e9
        self.assertTrue(1 <= len(traced) <= seconds + 3, (len(traced), seconds))
        self.assertEqual(self.collector.spans(unsampled), [])

    def test_dead_or_frozen_collector_is_reported_once(self):
        balancer = self.cluster.balancer
        balancer.environment |= {"OTEL_BSP_MAX_QUEUE_SIZE": "16",
                                 "OTEL_EXPORTER_OTLP_TIMEOUT": "500"}
        self.cluster.start()

        def warnings():
            self.assertEqual(self.put(balancer, new_trace()[1]), 200)
            return balancer.log_path.read_text().count("cannot export all spans")
        self.trace_put(balancer)
        with frozen(self.collector):
            wait_for("the warning", warnings, interval=0)
        self.collector.kill()
        self.assertEqual({warnings() for _ in range(100)}, {1})

        self.collector.start()
        received = len(named(self.collector.spans(), PUT, kind="client"))
        wait_for("new spans", lambda: warnings() == 1 and len(
            named(self.collector.spans(), PUT, kind="client")) > received + 16)

    def test_node_follows_etcd_flags(self):
        for node in self.cluster.nodes:
            del node.environment["OTEL_EXPORTER_OTLP_ENDPOINT"]
            node.flags += ["--experimental-enable-distributed-tracing",
                           f"--distributed-tracing-address={self.collector.address}"]
        self.cluster.start()
        leader = self.cluster.leader()
        self.put(leader, {})  # By default, etcd starts no trace.
        self.assertEqual({span.service for span in self.trace_put(leader)}, {"etcd"})
        self.assertEqual(len(named(self.collector.spans(), PUT)), 1)


class FailingInventory(grpc.GenericRpcHandler):
    """A replica that fails its first call once `release` is set, and passes the others on."""

    def __init__(self, test, target):
        self.address = free_address()
        self.has_call, self.release = futures.Future(), futures.Future()
        self._target = test.enterContext(grpc.insecure_channel(target))
        server = grpc.server(futures.ThreadPoolExecutor(4), [self])
        server.add_insecure_port(self.address)
        server.start()
        test.addCleanup(server.stop, None)

    def service(self, call):
        def respond(message, context):
            if call.method.endswith("/Reserve") and not self.has_call.done():
                self.has_call.set_result(None)
                self.release.result(TIMEOUT_SECONDS)
                context.abort(grpc.StatusCode.UNAVAILABLE, "try again")
            return self._target.unary_unary(call.method)(
                message, metadata=call.invocation_metadata, wait_for_ready=True)
        return grpc.unary_unary_rpc_method_handler(respond)


class ShopTest(TracedClusterTest):
    def start_replica(self, service, address):
        replica = Process(BUILD / f"bin/shop-{service}", self.cluster.directory / f"{service}.log")
        replica.environment = {"SHOP_PORT": address.split(":")[1],
                               "SHOP_BALANCER": self.cluster.balancer.client_address,
                               "OTEL_EXPORTER_OTLP_ENDPOINT": f"http://{self.collector.address}"}
        replica.start()
        self.addCleanup(replica.kill)

    def test_order_is_one_trace_across_a_retry_and_an_election(self):
        cluster = self.cluster
        subprocess.run([sys.executable, "-m", "grpc_tools.protoc", "-I", SHOP,
                        f"--python_out={cluster.directory}", "shop.proto"], check=True)
        sys.path.append(str(cluster.directory))
        pb = importlib.import_module("shop_pb2")

        inventory_address = free_address()
        inventory = FailingInventory(self, inventory_address)
        config = cluster.directory / "balancer.yaml"
        config.write_text((SHOP / "balancer.yaml").read_text().partition("  # Orders calls")[0]
                          .replace("etcd:///services/inventory", inventory.address)
                          .replace("timeout: 10s", "timeout: 60s"))
        cluster.balancer.flags.append(f"--config-file={config}")
        cluster.start()
        self.start_replica("orders", free_address())
        self.start_replica("inventory", inventory_address)
        for pool in ("orders", "inventory"):
            wait_for(pool, lambda pool=pool: '"ready"' in json.dumps([
                backend["state"] for backend
                in json.loads(cluster.balancer.get(f"/state?pool={pool}"))["backends"]]))

        channel = self.enterContext(grpc.insecure_channel(cluster.balancer.client_address))
        trace, metadata = new_trace()
        order = channel.unary_unary("/shop.Orders/PlaceOrder").future(
            pb.PlaceOrderRequest(id="o1", item="tea", quantity=1).SerializeToString(),
            metadata=list(metadata.items()), timeout=TIMEOUT_SECONDS)
        inventory.has_call.result(TIMEOUT_SECONDS)
        # A node exports its spans later, so its death would lose them.
        self.await_part(trace, lambda spans: named(spans, "propose"))
        first_leader = cluster.leader()
        first_leader.kill()
        inventory.release.set_result(None)
        self.assertEqual(pb.Order.FromString(order.result()).state, pb.Order.OUT_OF_STOCK)

        spans = self.await_trace(trace, lambda spans: len(named(spans, "propose")) >= 3 and named(
            spans, "shop.Orders/PlaceOrder", service="synod-balancer", kind="server"))
        self.assertEqual([span.name for span in spans if span.parent == CALLER_SPAN],
                         ["shop.Orders/PlaceOrder"])
        self.assertEqual({span.service for span in spans},
                         {"synod-balancer", "orders", "inventory", "synod-node"})
        attempts = sorted(named(spans, "shop.Inventory/Reserve", kind="client"),
                          key=lambda span: span.start)
        self.assertEqual([attempts[i].attributes["rpc.status_code"] for i in (0, -1)],
                         ["UNAVAILABLE", "OK"])
        self.assertTrue(named(spans, "wait", parent=attempts[0].parent))
        leaders = {span.attributes["synod.member"] for span in named(spans, "propose")}
        self.assertEqual(leaders, {first_leader.name, cluster.leader().name})

    def await_part(self, trace, condition):
        wait_for("a part of the trace", lambda: condition(self.collector.spans(trace)))


if __name__ == "__main__":
    if shutil.which("go") is None:
        print("skipped: building the collector requires Go")
        sys.exit(77)
    collector.build()
    unittest.main(verbosity=2)
