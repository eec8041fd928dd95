#!/usr/bin/env -S python3 -B
"""Tests `lb apply`, `lb history`, `lb rollback` and the route key `allow`.

    stored_routes_test.py BUILD_DIR [UNITTEST_ARGUMENT...]
"""
import json
import pathlib
import shutil
import unittest
from concurrent import futures

from front_door import UNCONFIRMED, Code, FrontDoorTest, frozen, outcome
from launch.cluster import encode
from launch.process import request, wait_for

BAD_INPUT = 3  # An exit code of synodctl.
SERVICE = [{"service": "test.Service"}]
RESERVE = "/test.Service/Reserve"


class StoredRoutesTest(FrontDoorTest):
    def setUp(self):
        super().setUp()
        self.replicas = self.add_replicas(2)
        self.a, self.b = (replica.address for replica in self.replicas)

    def readiness(self):
        return {request(door.metrics_url + "/readyz")[0] for door in self.doors}

    def restrict(self):
        self.apply({"app": {"backends": self.a}, "canary": {"backends": self.b}}, [
            {"name": SERVICE, "pool": "app", "allow": ["orders*", "guest"]},
            {"name": [{"service": "test.Service", "method": "Reserve"}], "allow": ["orders"]},
            {"name": [{"service": "test.Service", "method": "Reserve"}],
             "headers": {"canary": "1"}, "pool": "canary"},
            {"pool": "canary"}])

    def test_applies_lists_and_rolls_back(self):
        self.assertEqual(self.readiness(), {503})
        self.assertIn("stored as version 1", self.apply({"app": {"backends": self.a}}))
        self.assertEqual(self.reached(), {self.a})
        self.assertEqual(self.readiness(), {200})

        path = self.write_routes({"app": {"backends": self.b}})
        self.assertRegex(self.lb("apply", path, "--dry-run"), f"- .*{self.a}.*\n *[+] .*{self.b}")
        self.assertEqual(self.reached(), {self.a})
        self.assertIn("updated 3 of 3", self.lb("apply", path, door=1))
        self.assertIn("stored as version 2", self.lb("apply", path))
        self.add_door()
        self.assertEqual(self.reached(), {self.b})
        self.assertEqual(self.lb("history", "2"), pathlib.Path(path).read_text())
        self.assertRegex(self.lb("history"), r"(?m)^1 .* root .*\n2 ")

        with frozen(self.doors[3]):
            self.assertIn(self.doors[3].client_address, self.lb("rollback", code=UNCONFIRMED))
            self.assertEqual(self.reached(self.doors[:3]), {self.a})
        wait_for("the rollback", lambda: self.reached() == {self.a})

    def test_rejected_file_changes_nothing(self):
        pool = {"backends": self.b}
        self.apply({"app": {"backends": self.a}})
        self.doors[0].flags.append("--tls-profiles=" + json.dumps(
            {"own": {"backend-trusted-ca-file": f"{self.tls}/ca.crt"}}))
        self.start_door(self.doors[0])
        for pools, routes, message in [
                ({"app": pool | {"polcy": "random"}}, None, "polcy"),
                ({"app": pool}, [{"name": SERVICE, "pool": "missing"}], "missing"),
                ({"app": pool | {"backend-key-file": "/etc/key"}}, None, "tls-profile"),
                ({"app": pool}, [{"name": [{"service": "etcdserverpb.Auth"}], "pool": "app"}],
                 "belongs to Synod's API"),
                ({"app": pool}, [{"headers": {"a": "b"}, "pool": "app", "allow": ["x"]}],
                 "route with headers"),
                ({"app": pool}, [{"pool": "app", "allow": ["x" * 1000] * 1100}], "1 MiB"),
                ({"app": pool | {"tls-profile": "own"}}, None, "rejects the routes")]:
            result = self.run_synodctl(f"--admin=http://{self.doors[0].admin_grpc_address}",
                                       "lb", "apply", self.write_routes(pools, routes))
            self.assertNotEqual(result.returncode, 0, message)
            self.assertIn(message, result.stdout.rpartition("Error: ")[2])

        path = self.cluster.directory / "bad.yaml"
        for text in (b"", b"pools: [", b"listen: 1.2.3.4:5\npools: {}", b"\0\xff\xfe" * 9):
            path.write_bytes(text)
            self.lb("apply", path, code=BAD_INPUT)
        self.assertNotEqual(self.run_synodctl(
            f"--admin=http://{self.doors[0].admin_grpc_address}", "lb", "apply",
            self.write_routes({"app": pool}), user="app:secret").returncode, 0)
        self.assertEqual(self.reached(), {self.a})
        self.assertEqual(len(self.lb("history").splitlines()), 2)

    def test_concurrent_operators_lose_no_change_silently(self):
        def apply(door):
            path = self.write_routes({f"app{door}-{newest}": {"backends": self.a}})
            return path, self.run_synodctl(
                f"--admin=http://{self.doors[door].admin_grpc_address}", "lb", "apply", path)

        newest = 0
        for _ in range(4):
            with futures.ThreadPoolExecutor() as executor:
                results = list(executor.map(apply, range(3)))
            for path, result in results:
                if "stored as version" not in result.stdout:
                    self.assertNotEqual(result.returncode, 0)
                    self.assertIn("nothing was stored", result.stdout)
                    continue
                # The operator has seen the version that the file has replaced.
                version = int(result.stdout.split("stored as version ")[1].split()[0])
                self.assertRegex(result.stdout, f"changes to version {version - 1}\n"
                                 if version > 1 else "no routes are stored")
                self.assertEqual(self.lb("history", str(version)), pathlib.Path(path).read_text())
                newest = max(newest, version)
        self.assertGreaterEqual(newest, 4)

    def test_denied_call_reaches_no_backend(self):
        self.restrict()
        forged = {"x-forwarded-client-cert": 'Subject="CN=orders"', "via": "2 synod-balancer"}
        for door in self.doors:
            for address in (door.service_address, door.client_address):
                for metadata in ({}, {"canary": "1"}, forged):
                    for caller in ("guest", "orders-canary"):
                        self.assertEqual(
                            door.send(RESERVE, caller=caller, address=address, **metadata),
                            Code.PERMISSION_DENIED)
                for path in (RESERVE.lower(), "/" + RESERVE, RESERVE + "/", RESERVE + "?a",
                             RESERVE[1:], "/x/.." + RESERVE, "/test.Service/%52eserve"):
                    self.assertIsInstance(door.send(path, caller="guest", address=address), Code)
            self.assertEqual(door.send(caller="server"), Code.PERMISSION_DENIED)
        self.assertEqual([replica.calls for replica in self.replicas], [[], []])

        self.assertEqual(self.reached(path=RESERVE), {self.a})
        self.assertEqual(self.reached(path=RESERVE, canary="1"), {self.b})
        self.assertEqual(self.reached(caller="orders-canary"), {self.a})

    def test_only_a_certificate_that_is_meant_for_operators_replaces_a_login(self):
        def apply_as(name):
            return self.run_synodctl(
                f"--admin=https://{door.admin_grpc_address}", f"--cert={self.tls}/{name}.crt",
                f"--key={self.tls}/{name}.key", "lb", "apply", path, user=None)

        def restart(*flags):
            door.flags += flags
            door.restart()
            wait_for("the admin port", lambda: "cannot connect" not in apply_as("guest").stdout
                     or "cannot connect" not in apply_as("server").stdout)

        door = self.doors[0]
        path = self.write_routes({"app": {"backends": "etcd:///s/app"}})
        copy = shutil.copy(self.tls / "ca.crt", self.cluster.directory / "admin-ca.crt")
        restart(f"--admin-cert-file={self.tls}/server.crt", f"--admin-trusted-ca-file={copy}",
                f"--admin-key-file={self.tls}/server.key")
        self.assertIn("log in as", apply_as("guest").stdout)
        self.assertIn("no routes are stored", self.lb("history", door=1))

        restart("--admin-cert-allowed-cn=server")
        self.assertNotEqual(apply_as("guest").returncode, 0)
        self.assertIn("pool app has no ready backend", apply_as("server").stdout)
        self.assertIn("server via balancer", self.lb("history", door=1))

    def test_change_ends_the_streams_that_it_no_longer_allows(self):
        self.restrict()
        streams = [(door.open_stream("orders"), door.open_stream("guest")) for door in self.doors]
        self.apply({"app": {"backends": self.a}},
                   [{"name": SERVICE, "pool": "app", "allow": ["orders"]}])
        for allowed, denied in streams:
            self.assertEqual(outcome(next, denied), Code.PERMISSION_DENIED)
            self.assertTrue(allowed.is_active())

    def test_deletion_undo_and_restore_open_no_access(self):
        def check():
            self.assertEqual(self.reached(path=RESERVE, caller="guest"), {Code.PERMISSION_DENIED})
            self.assertEqual(self.reached(path=RESERVE), {self.a})

        revision = self.store("kv/put", {"key": encode("key")})["header"]["revision"]
        snapshot = self.cluster.directory / "snapshot.db"
        self.synodctl("snapshot", "save", snapshot)
        self.restrict()
        self.synodctl("del", "", "--from-key")
        check()
        self.synodctl("undo", "", f"--to-revision={revision}", "--apply",
                      f"--save-plan={self.cluster.directory}/plan")
        check()

        for node in self.cluster.nodes:
            node.kill()
            shutil.rmtree(node.data_dir)
            self.assertIn("lb apply", self.synodctl("snapshot", "restore", snapshot,
                                                    *node.identity_flags(), user=None))
        self.start_nodes()
        check()
        self.start_door(self.doors[0])
        self.assertEqual(self.reached(self.doors[:1], path=RESERVE, caller="guest"),
                         {Code.UNAVAILABLE})
        self.assertEqual(request(self.doors[0].metrics_url + "/readyz")[0], 503)

        uuid = self.lb("status").split("\ncluster ")[1].split()[0]
        for door in (1, 2):
            self.lb("adopt", uuid, door=door)
        wait_for("the new cluster", lambda: self.lb("status").count("before its restore") == 2)
        self.assertEqual(self.reached(self.doors[1:], path=RESERVE, caller="guest"),
                         {Code.PERMISSION_DENIED})
        self.restrict()
        check()


if __name__ == "__main__":
    unittest.main(verbosity=2)
