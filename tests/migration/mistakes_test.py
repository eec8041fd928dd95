#!/usr/bin/env -S python3 -B
"""Tests a switch from etcd against an operator's mistakes. See migration.py for the arguments."""
import contextlib
import json
import signal
import subprocess
from collections.abc import Callable
from concurrent import futures

from launch.cluster import Balancer, Cluster, Server, encode
from launch.process import TIMEOUT_SECONDS, open_url, request, wait_for
from migration import (
    ETCD,
    PROGRAMS,
    MigrationTest,
    Relay,
    addresses,
    main,
    next_result,
    put,
    read,
    rejection,
    watch,
)

KEY = {"key": encode("key")}
BEGIN, COMMIT = b"\x10\1", b"\x10\2"  # The field `step` of a SwitchRequest.


def is_step(message: bytes, step: bytes) -> bool:
    return message[2 + message[1]:].startswith(step)  # Skips the field `from`.


class WrongClusterTest(MigrationTest):
    MEMBERS = 1

    def start_twin(self) -> Server:
        """Returns another etcd with the same cluster ID and member ID."""
        twin = self.enterContext(Cluster(PROGRAMS, size=1)).nodes[0]
        twin.program = ETCD
        twin.advertised_peer_url = self.etcd.nodes[0].advertised_peer_url
        twin.start()
        twin.wait_for_url(twin.metrics_url + "/health")
        self.assertEqual(twin.call("kv/range", KEY)["header"],
                         self.etcd.nodes[0].call("kv/range", KEY)["header"])
        return twin

    def expect_conflict(self, balancer: Balancer, text: str) -> None:
        wait_for("the conflict", lambda: request(balancer.metrics_url + "/readyz")[0] == 503,
                 timeout=10)
        self.assertIn(text, rejection(balancer, "kv/range", KEY))
        self.assertIn(text, rejection(balancer, "kv/put", put("key")))
        self.assertEqual(request(balancer.metrics_url + "/health")[0], 503)

    def test_switch_fails_if_a_balancer_uses_another_etcd(self) -> None:
        self.start_etcd()
        production = self.start_twin()
        self.start_standby()
        balancer = self.start_balancer("lb", f"--etcd-endpoints={addresses([production])}")
        balancer.put("key", "acknowledged")

        self.expect_failure("it is not the etcd that the standby follows", "--switch")
        self.assertEqual(read(balancer, "key")["value"], encode("acknowledged"))
        balancer.put("key", "next")
        self.assertEqual(read(production, "key")["version"], "2")
        self.assertEqual(rejection(self.etcd.nodes[0], "kv/put", put("key")), "")

    def test_balancer_of_another_etcd_does_not_follow_a_switch(self) -> None:
        self.start_etcd()
        production = self.start_twin()
        self.start_standby()
        balancer = self.start_balancer("lb", f"--etcd-endpoints={addresses([production])}")
        balancer.put("key", "acknowledged")

        balancer.send_signal(signal.SIGSTOP)
        self.expect_success("Switched", "--switch")
        balancer.send_signal(signal.SIGCONT)
        self.expect_conflict(balancer, "so it is another cluster")
        balancer.restart()
        self.expect_conflict(balancer, "so it is another cluster")
        production.kill()
        self.expect_conflict(balancer, "so it is another cluster")

    def test_fence_of_another_standby_stops_the_balancer(self) -> None:
        self.start_etcd()
        self.start_standby()
        balancer = self.start_balancer("lb")
        balancer.call("lease/grant", {"ID": 1, "TTL": 600})
        balancer.put("key", "old")
        stream = self.enterContext(watch(balancer, "key"))

        self.synod = self.enterContext(Cluster(PROGRAMS, size=1))
        self.start_standby()
        self.expect_success("Switched", "--switch")
        self.synod.balancer.put("key", "new")
        self.assertNotEqual(rejection(balancer, "kv/range", KEY), "")
        self.expect_conflict(balancer, "not from the standby at --backends")
        self.assertIn(b"not from the standby", stream.readline())
        _, renewal = request(f"http://{balancer.client_address}/v3/lease/keepalive", b'{"ID":1}')
        self.assertIn("not from the standby", renewal)

    def test_balancer_that_starts_after_etcd_has_stopped_uses_synod(self) -> None:
        self.start_etcd()
        self.etcd.nodes[0].put("key", "value")
        self.start_standby()
        self.expect_success("Switched", "--switch")
        self.etcd.nodes[0].kill()
        self.assertEqual(read(self.start_balancer("lb"), "key")["value"], encode("value"))


class ReleaseTest(MigrationTest):
    def follow_releases(self, *versions: str) -> str:
        """Returns a value of --follow at which the first members report these versions."""
        relays = []
        for member, version in zip(self.etcd.nodes, versions, strict=False):
            # Sets the field `version`, and clears `storageVersion`.
            fields = b"\x12" + bytes([len(version)]) + version.encode() + b"\x5a\0"
            relays.append(self.enterContext(contextlib.closing(
                Relay(member, lambda *_: False, {"Status": fields}))))
        return addresses(relays)

    def test_every_member_needs_a_safe_release(self) -> None:
        self.start_etcd()
        self.etcdctl("user", "add", "root:secret")
        self.etcdctl("auth", "enable")
        user = "--user=root:secret"
        self.start_standby(user)

        def expect_refusal(text: str, versions: list[str], *flags: str) -> None:
            result = self.synod.synodctl("migrate", f"--follow={self.follow_releases(*versions)}",
                                         user, *flags)
            self.assertIn(text, result.stderr)
            self.assertNotEqual(result.returncode, 0)

        expect_refusal("n2 runs etcd 3.5.35, which would stop checking permissions",
                       ["3.5.36", "3.5.35"], "--switch")
        expect_refusal("n2 runs etcd 3.5.17, whose watches can omit", ["3.5.36", "3.5.17"])
        self.etcd.nodes[2].kill()
        self.etcd.leader()
        expect_refusal("cannot check the release of etcd's member n3", ["3.5.36"], "--switch")


class LateChangeTest(MigrationTest):
    MEMBERS = 1

    def switch_through_relay(self, on_request: Callable[[str, bytes], None]) -> tuple[int, str]:
        """Returns the exit code and the output. See Relay for `on_request`."""
        with contextlib.closing(Relay(self.synod.nodes[0], lambda *_: False,
                                      on_request=on_request)) as relay:
            result = subprocess.run(
                [PROGRAMS / "synodctl", "migrate", f"--follow={addresses(self.etcd.nodes)}",
                 f"--endpoints={relay.client_address}", "--command-timeout=60s", "--switch"],
                capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)
        return result.returncode, result.stdout + result.stderr

    def switch_with(self, step: bytes, action: Callable[[], object]) -> tuple[int, str]:
        """Switches, and calls `action` before the standby receives `step`."""
        actions = [action]

        def on_request(method: str, message: bytes) -> None:
            if method == "Switch" and is_step(message, step) and actions:
                actions.pop()()

        return self.switch_through_relay(on_request)

    def test_write_during_the_commit_is_reported(self) -> None:
        self.start_etcd()
        self.start_standby()

        def disarm_and_write() -> None:
            self.etcdctl("alarm", "disarm")
            self.etcd.nodes[0].put("key", "lost")

        code, output = self.switch_with(COMMIT, disarm_and_write)
        self.assertIn("it has accepted the revisions 2 to 2", output)
        self.assertNotEqual(code, 0)
        self.assertIn("corrupt", rejection(self.etcd.nodes[0], "kv/put", put("key")))

    def test_balancer_holds_writes_although_the_alarms_are_disarmed(self) -> None:
        self.start_etcd()
        self.start_standby()
        balancer = self.start_balancer("lb")
        executor = self.enterContext(futures.ThreadPoolExecutor(1))
        writes = []

        def disarm_and_write() -> None:
            self.etcdctl("alarm", "disarm")
            writes.append(executor.submit(balancer.put, "key", "acknowledged"))
            wait_for("the call", lambda: writes[0].done() or
                     balancer.metrics()["synod_balancer_streams_open"].sum() > 0)
            read_count = 10  # Gives the write time to reach etcd.
            for _ in range(read_count):
                balancer.call("kv/range", KEY)

        self.switch_with(COMMIT, disarm_and_write)
        writes[0].result(TIMEOUT_SECONDS)
        self.assertIn("kvs", balancer.call("kv/range", KEY))

    def test_full_standby_does_not_take_over(self) -> None:
        self.start_etcd()
        self.start_standby()
        code, output = self.switch_with(COMMIT, lambda: self.synod.nodes[0].call(
            "maintenance/alarm", {"action": "ACTIVATE", "memberID": 1, "alarm": "NOSPACE"}))
        self.assertIn("the standby has a NOSPACE alarm", output)
        self.assertNotEqual(code, 0)
        self.assertEqual(rejection(self.etcd.nodes[0], "kv/put", put("key")), "")

    def test_compaction_during_the_switch_is_kept(self) -> None:
        self.start_etcd()
        self.start_standby()
        etcd = self.etcd.nodes[0]
        for value in "abc":
            etcd.put("key", value)
        code, output = self.switch_with(BEGIN, lambda: etcd.call("kv/compaction", {"revision": 4}))
        self.assertEqual(code, 0, output)
        error = rejection(self.synod.balancer, "kv/range", KEY | {"revision": 3})
        self.assertIn("compacted", error)

    def test_writes_do_not_pause_for_the_ttls_of_many_leases(self) -> None:
        self.start_etcd("--unsafe-no-fsync")
        etcd = self.etcd.nodes[0]
        for lease in range(1, 1003):
            etcd.call("lease/grant", {"ID": lease, "TTL": 600})
        self.start_standby()

        def count_ttl_requests() -> float:
            sample = 'grpc_server_started_total{grpc_method="LeaseTimeToLive"'
            return sum(float(line.split()[-1]) for line in etcd.get("/metrics").splitlines()
                       if line.startswith(sample))

        counts = []

        def on_request(method: str, _: bytes) -> None:
            if method != "Switch":
                return
            counts.append(count_ttl_requests())
            if len(counts) == 1:
                etcd.call("lease/revoke", {"ID": 1})
                for lease in (1, 2000):
                    etcd.call("lease/grant", {"ID": lease, "TTL": 900})

        _, output = self.switch_through_relay(on_request)
        self.assertEqual(counts[1] - counts[0], 1)  # Only the new ID.
        self.assertEqual(self.synod.balancer.call("lease/timetolive", {"ID": 2000})["grantedTTL"],
                         "900")
        self.assertIn("1 leases, such as 1, were granted or revoked", output)


class BalancerTest(MigrationTest):
    MEMBERS = 1

    def test_idle_watcher_continues_beside_one_that_starts_in_the_future(self) -> None:
        self.start_etcd()
        self.start_standby()
        balancer = self.start_balancer("lb")
        requests = [{"key": encode("future"), "start_revision": 8}, {"key": encode("idle")}]
        stream = self.enterContext(open_url(
            f"http://{balancer.client_address}/v3/watch",
            "".join(json.dumps({"create_request": request}) for request in requests)))
        for _ in requests:
            self.assertTrue(next_result(stream)["created"])
        for value in "abcd":
            balancer.put("key", value)
        self.expect_success("Equal", "--verify")
        for server in (balancer, self.synod.balancer):
            server.call("kv/compaction", {"revision": 5})

        self.expect_success("Switched", "--switch")
        for key in ("idle", "future", "future"):
            balancer.put(key, "value")
        events = [event["kv"] for _ in requests for event in next_result(stream).get("events", [])]
        self.assertCountEqual([(kv["key"], kv["mod_revision"]) for kv in events],
                              [(encode("idle"), "6"), (encode("future"), "8")])

    def test_member_list_accepts_etcds_token(self) -> None:
        self.start_etcd()
        self.etcdctl("user", "add", "root:secret")
        self.etcdctl("auth", "enable")
        self.start_standby("--user=root:secret")
        balancer = self.start_balancer("lb")
        token = balancer.call("auth/authenticate", {"name": "root", "password": "secret"})["token"]
        url = f"http://{balancer.client_address}"

        status, body = request(url + "/v3/cluster/member/list", b"{}",
                               headers={"Authorization": token})
        self.assertEqual(status, 200, body)
        self.assertEqual([member["clientURLs"] for member in json.loads(body)["members"]], [[url]])
        self.assertIn("user name is empty", rejection(balancer, "cluster/member/list", {}))

    def test_metric_shows_the_lag_without_a_follower(self) -> None:
        self.start_etcd()
        self.start_standby()
        balancer = self.start_balancer("lb")
        for value in "abc":
            self.etcd.nodes[0].put("key", value)
        metric = "\nsynod_balancer_standby_lag_revisions "
        wait_for("the lag", lambda: metric + "3\n" in balancer.get("/metrics"), timeout=10)
        self.expect_success("Equal", "--verify")
        wait_for("no lag", lambda: metric + "0\n" in balancer.get("/metrics"))


if __name__ == "__main__":
    main()
