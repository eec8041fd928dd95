#!/usr/bin/env -S python3 -B
"""Tests examples/shop with its own routes and users, on three nodes and two balancers.

    shop_test.py BUILD_DIR [UNITTEST_ARGUMENT...]
"""
import importlib
import itertools
import json
import os
import pathlib
import signal
import subprocess
import sys
import threading
import time
import unittest
import urllib.error
import urllib.request
from concurrent import futures

import grpc

from launch.cluster import Balancer, Cluster, encode
from launch.process import ROOT, TIMEOUT_SECONDS, Process, fetch, free_address, open_url, wait_for

BUILD = pathlib.Path(sys.argv.pop(1)).resolve()
PROGRAMS = pathlib.Path(os.environ.get("SYNOD_E2E_BIN_DIR", BUILD / "bin"))
EXAMPLE = ROOT / "examples/shop"
Code = grpc.StatusCode
RETRYABLE = (Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED, Code.RESOURCE_EXHAUSTED)
# The shop's routes retry, which would hide failed calls.
ROUTES_WITHOUT_RETRIES = json.dumps([{"name": [{"service": f"shop.{name}"}], "pool": name.lower()}
                                     for name in ("Orders", "Inventory")])


def password(user):
    return f"{user}-password"


def target(addresses):
    """Returns a gRPC target that uses the first of the addresses that works."""
    return "ipv4:" + ",".join(addresses)


def code_of(method, request, **options):
    try:
        method(request, timeout=TIMEOUT_SECONDS, **options)
    except grpc.RpcError as error:
        return error.code()
    return Code.OK


def until_decided(method, request):
    """Repeats a call as shop.proto tells callers to."""
    def attempt():
        try:
            return [method(request, timeout=TIMEOUT_SECONDS)]
        except grpc.RpcError as error:
            if error.code() not in RETRYABLE:
                raise
            return None
    return wait_for("a response", attempt)[0]


class Replica(Process):
    def __init__(self, cluster, service, number, balancers):
        super().__init__(BUILD / f"bin/shop-{service}",
                         cluster.directory / f"{service}-{number}.log")
        self.pool = service
        self.address = free_address()
        self.environment = {"SHOP_PORT": self.address.split(":")[1],
                            "SHOP_PASSWORD": password(service),
                            "SHOP_BALANCER": target(b.client_address for b in balancers)}


class CrashAfterCommit(grpc.GenericRpcHandler):
    """A proxy to the store that kills a replica between a commit and the response to it."""

    def __init__(self, store_address, replica, key):
        self.has_killed = threading.Event()
        self.address = free_address()
        self._store = grpc.insecure_channel(store_address)
        self._replica = replica
        self._key = key.encode()
        self._server = grpc.server(futures.ThreadPoolExecutor(8), [self])
        self._server.add_insecure_port(self.address)
        self._server.start()

    def stop(self):
        self._server.stop(grace=None).wait()

    def service(self, call):
        def forward(requests, context):
            request = next(requests)
            method = self._store.unary_unary(call.method)
            try:
                response = method(request, metadata=call.invocation_metadata)
            except grpc.RpcError as error:
                context.abort(error.code(), error.details())
            if call.method == "/etcdserverpb.KV/Txn" and self._key in request:
                self._replica.kill()
                self.has_killed.set()
            yield response
        return grpc.stream_stream_rpc_method_handler(forward)


class ShopTest(unittest.TestCase):
    """The tests share one shop. Each uses its own items, and restarts what it has stopped."""

    @classmethod
    def setUpClass(cls):
        cls.cluster = cluster = cls.enterClassContext(Cluster(PROGRAMS))
        subprocess.run([sys.executable, "-m", "grpc_tools.protoc", "-I", EXAMPLE,
                        f"--python_out={cluster.directory}", "shop.proto"], check=True)
        sys.path.append(str(cluster.directory))
        cls.pb = importlib.import_module("shop_pb2")

        for node in cluster.nodes:
            node.start()
        for node in cluster.nodes:
            node.wait_until_ready()
        for user in ("root", "balancer", "orders", "inventory"):
            (cluster.directory / user).write_text(password(user))
        subprocess.run([EXAMPLE / "create-users.sh", cluster.directory, "synodctl",
                        f"--endpoints={cluster.nodes[0].client_address}"],
                       env={"PATH": str(PROGRAMS)}, timeout=TIMEOUT_SECONDS, check=True)

        cls.balancers = [cls.start_balancer(cls.addClassCleanup, name) for name in ("lb1", "lb2")]
        cls.replicas = {service: [Replica(cluster, service, i, cls.balancers) for i in range(3)]
                        for service in ("orders", "inventory")}
        for replica in itertools.chain(*cls.replicas.values()):
            replica.start()
            cls.addClassCleanup(replica.kill)

    @classmethod
    def start_balancer(cls, add_cleanup, name, *flags):
        balancer = Balancer(cls.cluster, name)
        balancer.service_address = free_address()
        # Orders uses these balancers too. The commands of README.md test the internal one.
        config = cls.cluster.directory / f"{name}.yaml"
        config.write_text((EXAMPLE / "balancer.yaml").read_text().partition("  # Orders calls")[0])
        balancer.flags = [f"--config-file={config}", "--threads=1",
                          f"--service-listen={balancer.service_address}",
                          f"--backend-user=balancer:{password('balancer')}", *flags]
        balancer.start()
        add_cleanup(balancer.kill)
        return balancer

    def setUp(self):
        self.await_replicas(self.balancers)
        self.connect(self.balancers)

    def run(self, result):
        problems = len(result.errors + result.failures)
        super().run(result)
        if len(result.errors + result.failures) > problems:
            for log in sorted(self.cluster.directory.glob("*.log")):
                print(f"--- {log.name}", *log.read_text().splitlines()[-15:], sep="\n")

    def connect(self, balancers):
        """Makes each method of the shop an attribute, such as self.PlaceOrder."""
        self.channel = self.enterContext(grpc.insecure_channel(
            target(b.service_address for b in balancers),
            [("grpc.initial_reconnect_backoff_ms", 100), ("grpc.max_reconnect_backoff_ms", 200)]))
        for service in self.pb.DESCRIPTOR.services_by_name.values():
            for method in service.methods:
                kind = "unary_stream" if method.name == "WatchStock" else "unary_unary"
                setattr(self, method.name, getattr(self.channel, kind)(
                    f"/{service.full_name}/{method.name}", lambda m: m.SerializeToString(),
                    getattr(self.pb, method.output_type.name).FromString))

    def ready_backends(self, balancer, pool):
        backends = json.loads(balancer.get(f"/state?pool={pool}"))["backends"]
        return {backend["address"] for backend in backends if backend["state"] == "ready"}

    def await_replicas(self, balancers):
        for balancer, (pool, replicas) in itertools.product(balancers, self.replicas.items()):
            expected = {replica.address for replica in replicas}
            wait_for(f"{pool} at {balancer.name}",
                     lambda b=balancer, p=pool, e=expected: self.ready_backends(b, p) == e)

    def as_user(self, user, method, request):
        """Calls the store's JSON gateway through the first balancer."""
        balancer = self.balancers[0]
        token = balancer.call("auth/authenticate", {"name": user, "password": password(user)})
        return json.loads(fetch(urllib.request.Request(
            f"http://{balancer.client_address}/v3/{method}", json.dumps(request).encode(),
            {"Authorization": token["token"]})))

    def restock(self, item, quantity):
        self.Restock(self.pb.StockChange(id=item, item=item, quantity=quantity),
                     timeout=TIMEOUT_SECONDS)

    def stock(self, item):
        return until_decided(self.GetStock, self.pb.StockRequest(item=item)).available

    def order(self, order_id, item, quantity=1):
        return self.pb.PlaceOrderRequest(id=order_id, item=item, quantity=quantity)

    def test_stock_is_exact_after_1000_orders_under_kills(self):
        # Only the last item runs out.
        deliveries = {"tea": 1000, "coffee": 1000, "milk": 1000, "sugar": 1000, "cups": 300}
        for item, quantity in deliveries.items():
            self.restock(item, quantity)
        requests = [self.order(f"load-{i}", item, 2)
                    for i, item in enumerate(list(deliveries) * 200)]
        orders, inventory = self.replicas["orders"], self.replicas["inventory"]
        # The replicas and the caller start on the first balancer.
        victims = [lambda: orders[0], lambda: inventory[0], self.cluster.leader,
                   lambda: self.balancers[0], lambda: inventory[1], lambda: orders[1],
                   self.cluster.leader, lambda: self.balancers[1], lambda: inventory[2],
                   lambda: orders[2]]

        with futures.ThreadPoolExecutor(8) as callers:
            calls = []
            for find_victim in victims:
                victim = find_victim()
                batch = requests[len(calls):][:100]
                calls += [callers.submit(until_decided, self.PlaceOrder, r) for r in batch]
                calls[-90].result()  # The other orders are still running or queued.
                victim.kill()
                futures.wait(calls)
                victim.start()
                if victim in self.cluster.nodes + self.balancers:
                    victim.wait_until_ready()
            results = [call.result() for call in calls]
            # A caller that has lost a response sends its order again.
            repeated = list(callers.map(lambda r: until_decided(self.PlaceOrder, r), requests[::7]))

        self.assertEqual(repeated, results[::7])
        self.assertEqual([order.item for order in results if order.state != order.CONFIRMED],
                         ["cups"] * 50)
        self.assertEqual([self.stock(item) for item in deliveries], [600, 600, 600, 600, 0])

    def test_retried_order_applies_once_if_a_replica_dies_after_its_commit(self):
        for service, key in (("inventory", "shop/inventory/stock/"), ("orders", "shop/orders/")):
            item = f"crash-{service}"
            self.restock(item, 100_000)
            replica = self.replicas[service][0]
            proxy = CrashAfterCommit(self.balancers[0].client_address, replica, key + item)
            self.addCleanup(proxy.stop)
            settings = replica.environment
            replica.environment = settings | {"SHOP_BALANCER": proxy.address}
            replica.restart()
            replica.environment = settings

            placed = 0
            deadline = time.monotonic() + TIMEOUT_SECONDS
            while not proxy.has_killed.is_set():
                self.assertLess(time.monotonic(), deadline, "no order has reached the replica")
                # The caller does not retry, so only the route's retryPolicy hides the crash.
                order = self.PlaceOrder(self.order(f"{item}-{placed}", item),
                                        timeout=TIMEOUT_SECONDS)
                self.assertEqual(order.state, self.pb.Order.CONFIRMED)
                placed += 1
            replica.start()
            self.assertEqual(self.stock(item), 100_000 - placed)

    def test_concurrent_repetitions_apply_once(self):
        with futures.ThreadPoolExecutor(8) as callers:
            list(callers.map(lambda _: self.restock("pens", 10), range(8)))
            orders = list(callers.map(self.PlaceOrder, [self.order("same", "pens", 7)] * 8))
        self.assertEqual([order.state for order in orders], [self.pb.Order.CONFIRMED] * 8)
        self.assertEqual(self.stock("pens"), 3)

    def test_an_id_keeps_its_contents_and_its_outcome(self):
        self.assertEqual(self.PlaceOrder(self.order("early", "ink")).state,
                         self.pb.Order.OUT_OF_STOCK)
        self.restock("ink", 5)
        self.assertEqual(self.PlaceOrder(self.order("early", "ink")).state,
                         self.pb.Order.OUT_OF_STOCK)
        delayed_reservation = self.pb.StockChange(id="early", item="ink", quantity=1)
        self.assertFalse(self.Reserve(delayed_reservation).applied)
        self.assertEqual(self.GetOrder(self.pb.GetOrderRequest(id="early")).item, "ink")

        for method, request, code in [
                (self.PlaceOrder, self.order("early", "ink", 2), Code.ALREADY_EXISTS),
                (self.PlaceOrder, self.order("early", "tea"), Code.ALREADY_EXISTS),
                (self.Restock, self.pb.StockChange(id="ink", item="ink", quantity=6),
                 Code.ALREADY_EXISTS),
                (self.PlaceOrder, self.order("", "ink"), Code.INVALID_ARGUMENT),
                (self.PlaceOrder, self.order("a", "../ink"), Code.INVALID_ARGUMENT),
                (self.PlaceOrder, self.order("a", "ink", -1), Code.INVALID_ARGUMENT),
                (self.GetOrder, self.pb.GetOrderRequest(id="a"), Code.NOT_FOUND)]:
            self.assertEqual(code_of(method, request), code, request)
        self.assertEqual(self.stock("ink"), 5)

    def test_callers_cannot_write_to_the_store(self):
        self.restock("gold", 1)
        key = "shop/inventory/stock/gold"
        put = b"\x0a" + bytes([len(key)]) + key.encode() + b"\x12\x0299"  # A PutRequest.
        login = {"name": "root", "password": password("root")}
        root = [("token", self.balancers[0].call("auth/authenticate", login)["token"])]
        store = self.enterContext(grpc.insecure_channel(self.balancers[0].client_address))
        method = "/etcdserverpb.KV/Put"

        self.assertEqual(code_of(self.channel.unary_unary(method), put, metadata=root),
                         Code.UNIMPLEMENTED)
        self.assertEqual(code_of(store.unary_unary(method), put), Code.INVALID_ARGUMENT)
        with self.assertRaises(urllib.error.HTTPError):
            open_url(f"http://{self.balancers[0].service_address}/v3/auth/authenticate",
                     json.dumps(login))
        for user, forbidden in [("orders", key), ("orders", "services/inventory/a"),
                                ("inventory", "shop/orders/a"), ("balancer", "services/orders/a")]:
            with self.assertRaisesRegex(urllib.error.HTTPError, "403"):
                self.as_user(user, "kv/put", {"key": encode(forbidden), "value": encode("99")})
        self.assertEqual(self.stock("gold"), 1)

        # The same request succeeds with both the store's port and a permission.
        self.assertEqual(code_of(store.unary_unary(method), put, metadata=root), Code.OK)
        self.assertEqual(self.stock("gold"), 99)

    def test_stream_follows_the_stock(self):
        stream = self.WatchStock(self.pb.StockRequest(item="rice"), timeout=TIMEOUT_SECONDS)
        self.addCleanup(stream.cancel)
        self.assertEqual(next(stream).available, 0)
        self.restock("rice", 5)
        self.assertEqual(next(stream).available, 5)
        self.PlaceOrder(self.order("rice", "rice", 2))
        self.assertEqual(next(stream).available, 3)

    def lease_of(self, key):
        found = self.as_user("root", "kv/range", {"key": encode(key)}).get("kvs")
        return found and found[0]["lease"]

    def test_graceful_stop_deregisters_and_fails_no_call(self):
        balancer = self.start_balancer(self.addCleanup, "lb3", f"--routes={ROUTES_WITHOUT_RETRIES}")
        self.await_replicas([balancer])
        self.connect([balancer])
        stopping = [replicas[0] for replicas in self.replicas.values()]

        def call_until_stopped(caller):
            for i in itertools.takewhile(lambda _: any(map(Replica.is_running, stopping)),
                                         itertools.count()):
                self.PlaceOrder(self.order(f"stop-{caller}-{i}", "salt"), timeout=TIMEOUT_SECONDS)
                self.GetStock(self.pb.StockRequest(item="salt"), timeout=TIMEOUT_SECONDS)

        with futures.ThreadPoolExecutor(2) as callers:
            results = callers.map(call_until_stopped, range(2))
            for replica in stopping:
                replica.send_signal(signal.SIGTERM)
                self.addCleanup(replica.start)
            list(results)
        for replica in stopping:
            self.assertTrue(replica.log_path.read_text().endswith("stopped\n"))
            self.assertIsNone(self.lease_of(f"services/{replica.pool}/{replica.address}"))

    def test_registrations_survive_a_lost_lease_and_an_outage(self):
        python = Process(EXAMPLE / "register.py", self.cluster.directory / "register.log")
        address = free_address()
        python.flags = [f"http://{self.balancers[0].client_address}", "inventory-canary", address,
                        "--user=inventory"]
        python.environment = {"SHOP_PASSWORD": password("inventory")}
        python.start()
        self.addCleanup(python.kill)
        replica = self.replicas["orders"][0]
        keys = [f"services/inventory-canary/{address}", f"services/orders/{replica.address}"]

        def await_leases():
            return [wait_for(key, lambda key=key: self.lease_of(key)) for key in keys]

        revoked = await_leases()
        for lease in revoked:
            self.as_user("root", "lease/revoke", {"ID": lease})
        leases = await_leases()
        self.assertFalse(set(leases) & set(revoked))

        offsets = {p: len(p.log_path.read_text()) for p in (python, replica)}

        def await_logs(pattern):
            for process, offset in offsets.items():
                wait_for(pattern, lambda p=process, o=offset: pattern in p.log_path.read_text()[o:])
                offsets[process] = process.log_path.read_text().rindex(pattern)

        for node in self.cluster.nodes:
            node.kill()
        await_logs("cannot register")
        for node in self.cluster.nodes:
            node.start()
        await_logs("registered as")
        self.assertEqual(await_leases(), leases)

        python.stop()
        self.assertIsNone(self.lease_of(keys[0]))


if __name__ == "__main__":
    unittest.main(verbosity=2)
