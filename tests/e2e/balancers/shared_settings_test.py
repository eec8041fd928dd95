#!/usr/bin/env -S python3 -B
"""Tests that a policy, weights and drains reach all balancers, and stay.

    shared_settings_test.py BUILD_DIR [UNITTEST_ARGUMENT...]
"""
import json
import unittest
import urllib.parse
from concurrent import futures

from front_door import ROOT_LOGIN, UNCONFIRMED, Code, FrontDoorTest, frozen, outcome
from launch.process import request, wait_for


class SharedSettingsTest(FrontDoorTest):
    def setUp(self):
        super().setUp()
        self.replicas = self.add_replicas(3)
        self.a, self.b, self.c = (replica.address for replica in self.replicas)
        for replica in self.replicas:
            self.register("app", replica)
        self.apply({"app": {"backends": "etcd:///s/app", "policy": "round_robin",
                            "slow-start": "0s"}})
        self.await_backends("app", self.replicas)

    def policies(self):
        return [json.loads(door.get("/state"))["policy"] for door in self.doors]

    def test_changes_outlast_restarts_and_reach_a_new_balancer(self):
        self.assertIn("updated 3 of 3 balancers", self.lb("drain", self.a))
        self.assertEqual(self.reached(), {self.b, self.c})
        self.lb("weights", f"{self.b}=0", "--pool=app", door=1)
        self.assertEqual(self.reached(), {self.c})

        self.lb("drain", "n2", door=2)
        self.lb("policy", "random")
        self.start_door(self.doors[1])
        self.add_door()
        self.assertEqual(self.policies(), ["random"] * 4)
        for door in self.doors:
            wait_for("two nodes", lambda door=door: len(door.ready_backends("default")) == 2)
            self.assertNotIn(self.links[1].address, door.ready_backends("default"))
        self.assertIn("stored: drain n2 in pool default", self.lb("status", door=3))

        # The flag still switches the policy.
        self.doors[1].flags.append("--policy=weighted")
        self.start_door(self.doors[1])
        self.assertEqual(self.policies(), ["random", "weighted", "random", "random"])
        self.assertRegex(self.lb("status"), f"superseded by .*{self.doors[1].client_address}")
        self.assertIn("updated 4 of 4 balancers", self.lb("reset"))
        self.assertEqual(self.policies(), ["performance", "weighted", "performance", "performance"])

    def test_drain_does_not_pass_to_the_next_server_at_an_address(self):
        self.lb("drain", self.a)
        self.start_door(self.doors[1])
        self.await_backends("app", self.replicas[1:])
        self.assertEqual(self.reached(), {self.b, self.c})
        self.deregister("app", self.replicas[0])
        self.register("app", self.replicas[0])
        self.await_backends("app", self.replicas)

    def test_weight_of_a_removed_backend_does_not_block_a_start(self):
        self.apply({"app": {"backends": f"{self.a},{self.b}"}})
        self.lb("weights", f"{self.a}=5", "--pool=app")
        self.apply({"app": {"backends": self.b}})
        self.assertEqual(self.reached([self.add_door()]), {self.b})

    def test_balancers_with_many_pools_confirm_changes(self):
        self.apply({f"p{i}": {"backends": "etcd:///s/" + ("none" if i else "app")}
                    for i in range(300)})
        self.assertIn("updated 3 of 3", self.lb("drain", self.a))

    def test_names_a_balancer_that_cannot_log_in(self):
        self.doors[2].stop()
        self.doors[2].flags.append("--backend-user=balancer:wrong")
        self.doors[2].start()
        wait_for("the balancer", lambda: "cannot confirm" in self.lb("status"))
        self.assertIn(f"{self.doors[2].client_address} cannot confirm",
                      self.lb("policy", "random", code=UNCONFIRMED))

    def test_client_cannot_report_in_place_of_its_balancer(self):
        token = self.store("auth/authenticate", {"name": "app", "password": "secret"})["token"]
        door = self.doors[0]
        self.assertEqual(door.send("/synod.cluster.v1.Balancers/Report", token=token,
                                   address=door.client_address), Code.PERMISSION_DENIED)

    def test_change_needs_a_login_with_the_root_role(self):
        for user in (None, "root:wrong", "app:secret"):
            for flags in ([], ["--local"]):
                result = self.run_synodctl(f"--admin=http://{self.doors[0].admin_grpc_address}",
                                           "lb", "drain", self.a, *flags, user=user)
                self.assertNotEqual(result.returncode, 0, result.stdout)
                self.assertRegex(result.stdout, "log in as|permission denied")

        def drain_in_console(login):
            url = self.doors[0].metrics_url
            return request(f"{url}/control/drain?backend={self.a}", method="POST",
                           headers={"Origin": url} | login)[0]
        self.assertEqual(drain_in_console({}), 401)
        self.assertEqual(self.reached(), {self.a, self.b, self.c})
        user, password = map(urllib.parse.quote, ROOT_LOGIN.split(":"))
        self.assertEqual(drain_in_console({"synod-user": user, "synod-password": password}), 200)
        self.assertEqual(self.reached(), {self.b, self.c})

    def test_names_a_balancer_that_has_not_confirmed_and_that_catches_up(self):
        late = self.doors[2]
        for fault, command, expected in [(frozen(late), "drain", {self.b, self.c}),
                                         (late.cut_off(), "undrain", {self.a, self.b, self.c})]:
            with fault:
                output = self.lb(command, self.a, code=UNCONFIRMED)
                self.assertIn(f"{late.client_address} has not confirmed", output)
                self.assertIn("updated 2 of 3", output)
                self.assertEqual(self.reached(self.doors[:2]), expected)
            wait_for("the late balancer", lambda e=expected: self.reached([late]) == e)

    def test_waits_for_a_killed_balancer_until_it_is_forgotten(self):
        self.doors[1].stop()
        self.assertIn("updated 2 of 2", self.lb("policy", "random"))
        self.doors[2].kill()
        output = self.lb("policy", "weighted", code=UNCONFIRMED)
        self.lb("forget", output.split("lb forget ")[1].split("'")[0])
        self.assertIn("updated 1 of 1", self.lb("policy", "random"))

    def test_operator_can_act_without_a_quorum(self):
        for node in self.cluster.nodes[1:]:
            node.kill()
        result = self.run_synodctl(f"--admin=http://{self.doors[0].admin_grpc_address}",
                                   "lb", "drain", self.a)
        self.assertNotEqual(result.returncode, 0)
        self.assertIn("--local", result.stdout)
        self.assertRegex(self.lb("drain", self.a, "--local", "--wait"),
                         "until the balancer restarts\n.* drain it on any others too")
        self.assertEqual(self.reached(self.doors[:1]), {self.b, self.c})
        self.assertEqual(self.reached(self.doors[1:]), {self.a, self.b, self.c})

        self.start_nodes()
        wait_for("the difference", lambda: "has local changes" in self.lb("status", door=1))
        self.lb("undrain", self.a, door=1)
        self.assertEqual(self.reached(self.doors[:1]), {self.a, self.b, self.c})

    def test_drain_waits_for_the_calls_of_all_balancers(self):
        streams = [door.open_stream() for door in self.doors for _ in self.replicas]
        with futures.ThreadPoolExecutor() as executor:
            drain = executor.submit(self.lb, "drain", self.a, "--wait")
            self.await_backends("app", self.replicas[1:])
            *others, last = (stream for stream in streams if stream.replica == self.a)
            for stream in others:
                stream.cancel()
            wait_for("one call", lambda: "(open calls: 1)" in self.lb("status"))
            self.assertFalse(drain.done())
            last.cancel()
            self.assertIn("can be stopped", drain.result())

        self.lb("drain", self.b, "--wait", "--grace=0s", door=1)
        for stream in streams:
            if stream.replica == self.b:
                self.assertEqual(outcome(next, stream), Code.UNAVAILABLE)
            self.assertEqual(stream.is_active(), stream.replica == self.c)


if __name__ == "__main__":
    unittest.main(verbosity=2)
