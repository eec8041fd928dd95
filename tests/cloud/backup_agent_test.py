#!/usr/bin/env python3
"""Tests the backup agent against mistakes in its flags, a wrong clock, and a hostile writer."""
import datetime
import json
import os
import re
import signal

from cloud_test_case import BUILD, PROGRAMS, CloudTestCase, main
from launch.cluster import encode
from launch.process import Process, wait_for

CLOCK_AHEAD = {"LD_PRELOAD": str(BUILD / "tests/monitoring/libskewed_clock.so")}


class BackupAgentTest(CloudTestCase):
    def setUp(self):
        super().setUp()
        self.cluster = self.start_cluster()
        self.archive = self.directory / "archive"

    def test_policy_changes_only_on_request(self):
        a, b = ("--recipient=" + self.ctl("backup", "keygen", self.directory / name).strip()
                for name in "ab")
        self.start_agent(self.archive, a, "--retention=30d").stop()
        for flags in ([b], [a, "--retention=7d"]):
            self.expect_error("--change-policy", "backup", "run", self.archive, *flags)
        self.expect_error("is encrypted", "backup", "run", self.archive, "--change-policy")
        self.start_agent(self.archive, a).stop()
        self.assertIn("retention 720h", self.ctl("backup", "list", self.archive))

        self.start_agent(self.archive, b, "--change-policy")
        wait_for("a base for the new key", lambda: self.try_ctl(
            "backup", "export", self.archive, self.directory / "export.db",
            f"--identity={self.directory}/b").returncode == 0)

    def test_new_key_restores_after_overlapping_rotation(self):
        a, b = ("--recipient=" + self.ctl("backup", "keygen", self.directory / name).strip()
                for name in "ab")
        export = ("backup", "export", self.archive, self.directory / "export.db",
                  f"--identity={self.directory}/b")
        old = self.start_agent(self.archive, a)
        new = self.start_agent(self.archive, b, "--change-policy")
        wait_for("a base for the new key", lambda: self.try_ctl(*export).returncode == 0)
        self.put("key", "value")
        old.stop()
        self.put("key", "later")
        new.stop()
        self.start_agent(self.archive, b).stop()
        self.assertEqual(self.try_ctl(*export).stderr, "")

    def test_long_running_commands_follow_the_member_list(self):
        del self.environment["SYNODCTL_ENDPOINTS"]
        cluster = self.start_cluster(3)
        given = cluster.followers()[0]
        self.environment["SYNODCTL_ENDPOINTS"] = given.client_address
        self.start_agent(self.archive)
        watcher = Process(PROGRAMS / "synodctl", self.directory / "watch.log")
        watcher.flags = ["watch", "key", "--rev=1", f"--endpoints={given.client_address}"]
        self.addCleanup(watcher.kill)
        watcher.start()
        self.await_archived(self.archive, self.put("key", "before"))
        wait_for("the first event", lambda: "before" in watcher.log_path.read_text())

        given.kill()
        self.environment["SYNODCTL_ENDPOINTS"] = cluster.leader().client_address
        self.await_archived(self.archive, self.put("key", "after"))
        wait_for("the second event", lambda: "after" in watcher.log_path.read_text())

    def test_times_come_from_the_cluster(self):
        agent = self.start_agent(self.archive, **CLOCK_AHEAD)
        revision = self.put("key", "value")
        self.await_archived(self.archive, revision)
        time = datetime.datetime.now(datetime.timezone.utc).isoformat()
        self.put("key", "later")
        agent.stop()
        export = self.ctl("backup", "export", self.archive, self.directory / "export.db",
                          f"--time={time}", "-w", "json")
        self.assertEqual(json.loads(export)["revision"], revision)

    def test_times_do_not_come_from_a_leader_with_a_wrong_clock(self):
        del self.environment["SYNODCTL_ENDPOINTS"]
        cluster = self.start_cluster(3)
        node = cluster.followers()[0]
        node.environment = CLOCK_AHEAD
        node.restart()
        node.wait_until_ready()
        wait_for("the measured offsets", lambda: "clock" in self.try_ctl("doctor").stdout)
        self.ctl("move-leader", f"{int(node.call('maintenance/status', {})['header']['member_id']):x}")

        def is_dated_correctly():
            self.put("key", "value")
            versions = json.loads(self.ctl("history", "key", "-w", "json"))["versions"]
            times = [int(version["time_ms"]) for version in versions if "time_ms" in version]
            return times and times[0] < 1000 * (datetime.datetime.now().timestamp() + 60)
        wait_for("a write with the cluster's time", is_dated_correctly)

    def test_kept_values_are_archived_once(self):
        values = {f"large/{i}": os.urandom(1 << 20) for i in range(4)}
        balancer = self.cluster.balancer
        balancer.put("large/0", values["large/0"])  # Only the base has this value.
        agent = self.start_agent(self.archive)
        for key in list(values)[1:]:
            balancer.put(key, values[key])
        for _ in range(10):
            revision = balancer.call("kv/txn", {"success": [
                {"request_put": {"key": encode(key), "ignore_value": True}} for key in values
            ]})["header"]["revision"]
        agent.stop()
        self.assertLess(sum(path.stat().st_size for path in self.archive.rglob("*")), 10 << 20)

        self.ctl("backup", "export", self.archive, self.directory / "export.db")
        for source in (self.archive, self.directory / "export.db"):
            self.ctl("del", "large/", "--prefix")
            self.ctl("undo", "large/", f"--from={source}", f"--to-revision={revision}", "--apply")
            for key, value in values.items():
                pair = balancer.call("kv/range", {"key": encode(key)})["kvs"][0]
                self.assertTrue(pair["value"] == encode(value), key)

    def test_stopped_shard_without_keys_does_not_stop_the_agent(self):
        shard = self.add_shard("s1")
        agent = self.start_agent(self.archive)
        shard.nodes[0].kill()
        self.await_archived(self.archive, self.put("key", "value"))
        agent.stop()
        self.start_agent(self.directory / "second-archive")  # Takes a base.

    def test_lost_value_blocks_a_base_and_a_move_until_its_key_is_deleted(self):
        self.add_shard("s1")
        lost = os.urandom(100_000)
        self.cluster.balancer.put("/jobs/lost", lost)
        self.put("/jobs/kept", "value")
        node = self.cluster.nodes[0]
        node.stop()
        for path in node.data_dir.rglob("values-*"):
            # Without the checksum that precedes the value, the node cannot find it in its log.
            if (start := (contents := path.read_bytes()).find(lost)) >= 0:
                path.write_bytes(contents[:start - 4] + bytes(100) + contents[start + 96:])
        node.start()
        wait_for("the node", lambda: self.try_ctl("get", "/jobs/kept").returncode == 0)

        move = ["shard", "move", "/jobs", "--to=s1", "--observe=0"]
        self.expect_error('aborted.*key "/jobs/lost".*delete the key', *move)
        agent = Process(PROGRAMS / "synodctl", self.directory / "agent.log")
        agent.flags = ["backup", "run", str(self.archive), "--upload-interval=200ms"]
        agent.environment = self.environment
        agent.start()
        self.addCleanup(agent.kill)
        wait_for("the advice",
                 lambda: re.search("/jobs/lost.*overwrite or delete", agent.log_path.read_text()))

        self.ctl("del", "/jobs/lost")
        self.await_archived(self.archive, self.put("/jobs/kept", "new"))
        self.ctl(*move)

    def test_stopping_agent_waits_for_the_cluster(self):
        node = self.cluster.nodes[0]
        agent = self.start_agent(self.archive)
        self.cluster.balancer.kill()
        revision = int(node.put("key", "value")["header"]["revision"])
        agent.send_signal(signal.SIGTERM)
        wait_for("a failed reconnection", lambda: re.search(
            r"(?s)stopping.*operation=read error=.cannot connect", agent.log_path.read_text()))
        self.cluster.balancer.start()
        self.await_archived(self.archive, revision)

    def test_doctor_reports_stopped_agent_within_minutes(self):
        node = self.cluster.nodes[0]
        agent = self.start_agent(self.archive)
        wait_for("the agent's report",
                 lambda: node.metrics()["synod_backup_last_success_timestamp_seconds"].sum())
        agent.kill()
        self.assertNotIn("backup agent", self.try_ctl("doctor").stdout)
        node.environment = CLOCK_AHEAD
        node.restart()
        wait_for("the finding", lambda: "backup agent stopped" in self.try_ctl("doctor").stdout)
        self.ctl("backup", "detach")
        wait_for("its end", lambda: "backup agent" not in self.try_ctl("doctor").stdout)


main()
