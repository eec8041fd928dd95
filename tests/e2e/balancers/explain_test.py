#!/usr/bin/env -S python3 -B
"""Tests that `synodctl lb route` predicts what the balancers do.

    explain_test.py BUILD_DIR [UNITTEST_ARGUMENT...]
"""
import itertools
import json
import unittest

from front_door import Code, FrontDoorTest

BAD_INPUT = 3  # An exit code of synodctl.
SERVICE = [{"service": "test.Service"}]


class ExplainTest(FrontDoorTest):
    def explain(self, method, *arguments):
        lines = self.lb("route", method, "-w", "json", *arguments).splitlines()
        return json.loads("".join(line for line in lines if not line.startswith("note: ")))

    def test_predicts_real_calls_from_a_file_and_from_the_balancers(self):
        a, b, c = (replica.address for replica in self.add_replicas(3))
        path = self.write_routes(
            {"app": {"backends": f"{a},{b}", "policy": "ring_hash"},
             "canary": {"backends": c, "policy": "ring_hash"}},
            [{"name": SERVICE, "split": {"app": 2, "canary": 1}},
             {"name": SERVICE, "headers": {"canary": "1"}, "pool": "canary"},
             {"name": [{"service": "test.Service", "method": "Reserve"}], "allow": ["orders"]}])
        self.lb("apply", path)

        outcomes = set()
        for method, caller, metadata in itertools.product(
                ["test.Service/Call", "test.Service/Reserve", "other.Service/Call"],
                ["orders", "guest"],
                [{"x-hash-key": "k", "canary": "1"}, *({"x-hash-key": f"k{i}"} for i in range(4))]):
            arguments = [f"--caller={caller}", *(f"-H{k}: {v}" for k, v in metadata.items())]
            call = self.explain(method, *arguments)
            self.assertEqual(call, self.explain(method, *arguments, f"--file={path}"))
            owners = [pool["owner"] for pool in call.get("pools", []) if pool.get("share")]
            expected = ([Code.PERMISSION_DENIED] if not call.get("allowed")
                        else owners or [Code.UNIMPLEMENTED])
            outcome = self.doors[1].send(f"/{method}", caller=caller, **metadata)
            self.assertEqual([outcome], expected)
            outcomes.update(expected)
        self.assertLessEqual({Code.PERMISSION_DENIED, Code.UNIMPLEMENTED, c}, outcomes)

        def shares():
            return [pool.get("share", 0) for pool in self.explain("test.Service/Call")["pools"]]
        self.assertEqual([round(share, 2) for share in shares()], [0.67, 0.33])
        self.lb("drain", c)
        self.assertEqual(shares(), [1, 0])

    def test_shows_the_limits_and_the_owner_in_an_exclusive_pool(self):
        replicas = self.add_replicas(2)
        for replica in replicas:
            self.register("chat", replica)
        path = self.write_routes(
            {"chat": {"backends": "etcd:///s/chat", "policy": "ring_hash", "exclusive": True}},
            [{"name": SERVICE, "pool": "chat", "rateLimit": {"callsPerSecond": 50}},
             {"name": [{"service": "test.Service", "method": "Call"}], "timeout": "20s"}])
        self.lb("apply", path)
        self.await_backends("chat", replicas)

        owner = self.doors[2].send(**{"x-hash-key": "room"})
        text = self.lb("route", "/test.Service/Call", "-H", "X-Hash-Key=room")
        self.assertRegex(text, r"route: +test.Service/Call\nlimits: +timeout of 20s\n"
                               r" +50 calls per second and client on route test.Service/\*\n")
        self.assertRegex(text, f"chat +100% +ring_hash by x-hash-key +2 of 2 +{owner}")
        for source in ([], [f"--file={path}"]):
            self.assertIn("has no metadata x-hash-key",
                          self.lb("route", "test.Service/Call", *source))

    def test_says_what_a_file_lacks(self):
        path = self.write_routes({"app": {"backends": "etcd:///s/app"}}, [{"pool": "app"}])
        self.assertIn("assuming that the balancer has", self.lb("route", "a/b", f"--file={path}"))
        path = self.write_routes({"app": {"backends": "127.0.0.1:1"}}, [{"pool": "app"}])
        self.assertIn("the file has none",
                      self.lb("route", "etcdserverpb.KV/Put", f"--file={path}"))
        path = self.write_routes(
            {"store": {"backends": "127.0.0.1:1", "generic": False},
             "app": {"backends": "etcd:///s/app"}}, [{"pool": "apq"}])
        self.assertIn('unknown pool "apq"',
                      self.lb("route", "a/b", f"--file={path}", code=BAD_INPUT))

    def test_rejects_bad_input_and_requires_a_login(self):
        self.assertIn("no stored routes", self.run_synodctl(
            f"--admin=http://{self.doors[0].admin_grpc_address}", "lb", "route", "a/b").stdout)
        self.lb("apply", self.write_routes({"app": {"backends": "127.0.0.1:1"}}, [{"pool": "app"}]))
        path = self.write_routes({"app": {"backends": "127.0.0.1:1"}}, [{"pool": "missing"}])
        for arguments, error in [(["Call"], "SERVICE/METHOD"), (["a/b", "-H", "key"], "KEY: VALUE"),
                                 (["a/b", f"--file={path}"], "missing"),
                                 (["a/b", "--file=/dev/null"], "/dev/null: ")]:
            self.assertIn(error, self.lb("route", *arguments, code=BAD_INPUT))

        uuid = self.lb("status").split("\ncluster ")[1].split()[0]
        for command in (["route", "a/b"], ["adopt", uuid]):
            result = self.run_synodctl(f"--admin=http://{self.doors[0].admin_grpc_address}", "lb",
                                       *command, user=None)
            self.assertIn("requires a login", result.stdout)
            self.assertNotEqual(result.returncode, 0)


if __name__ == "__main__":
    unittest.main(verbosity=2)
