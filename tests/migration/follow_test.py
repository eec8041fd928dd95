#!/usr/bin/env -S python3 -B
"""Tests `synodctl migrate --follow`. See migration.py for the arguments."""
import contextlib
import itertools
import os

from launch.cluster import Cluster, encode
from launch.process import fetch, wait_for
from migration import (
    ALL_KEYS,
    ETCD,
    PROGRAMS,
    SWITCH_STEPS,
    MigrationTest,
    Relay,
    Writer,
    addresses,
    call_any,
    main,
    put,
    rejection,
)


class FollowTest(MigrationTest):
    def test_follows_through_restarts_large_deletes_and_compactions(self):
        self.start_etcd()
        for lease in (1, 2):
            call_any(self.etcd, "lease/grant", {"ID": lease, "TTL": 600})
        with Writer(self.etcd.nodes) as writer:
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
        files = self.start_etcd_with_tls_and_users("--auth-token-ttl=1")
        client = [f"--{flag}" for flag in files] + ["--user=root:secret"]
        self.start_standby(*client)

        flags = [f"--etcd-{flag}" for flag in files]
        self.expect_failure("authentication failed", *flags, "--user=root:wrong", "--verify")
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
        with Writer(self.etcd.nodes) as writer:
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
        steps = SWITCH_STEPS

        with Writer(self.etcd.nodes) as writer:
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
    main()
