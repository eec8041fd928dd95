#!/usr/bin/env -S python3 -B
"""Recovers Synod with etcdctl and etcdutl, as installers do. See migration.py for the arguments."""
import os
import shutil
import signal
import subprocess
import time

from launch.process import TIMEOUT_SECONDS, wait_for
from migration import ALL_KEYS, ETCDCTL, ETCDUTL, MigrationTest, call_any, main, put


class EtcdToolsTest(MigrationTest):
    def save(self, server):
        return subprocess.run(
            [ETCDCTL, f"--endpoints={server.client_address}", "snapshot", "save", self.snapshot],
            capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)

    def restore(self, node, *flags):
        shutil.rmtree(node.data_dir, ignore_errors=True)
        subprocess.run([ETCDUTL, "snapshot", "restore", self.snapshot, *node.identity_flags(),
                        *flags], check=True, capture_output=True, timeout=TIMEOUT_SECONDS)

    def expect_rejection(self, node, text):
        node.start()
        wait_for("the exit", lambda: not node.is_running())
        self.assertIn(text, node.log_path.read_text())
        self.assertTrue((node.data_dir / "member/snap/db").exists())

    def test_member_that_missed_a_write_gives_no_backup_without_a_quorum(self):
        self.synod.start()
        leader = self.synod.leader()
        lagging, other = self.synod.followers()
        lagging.send_signal(signal.SIGSTOP)
        leader.put("acknowledged", "value")
        leader.kill()
        other.kill()
        lagging.send_signal(signal.SIGCONT)

        # The request of an earlier recovery has expired.
        request = lagging.data_dir / "allow-stale-backup"
        request.touch()
        os.utime(request, (time.time() - 2 * 3600,) * 2)
        result = self.save(lagging)
        self.assertNotEqual(result.returncode, 0)
        self.assertRegex(result.stderr, "no quorum.*touch the file allow-stale-backup")
        self.assertFalse(os.path.exists(self.snapshot))

    def test_survivor_recovers_a_lost_quorum(self):
        self.synod.start()
        survivor, *lost = self.synod.nodes
        survivor.call("lease/grant", {"ID": 1, "TTL": 600})
        survivor.call("kv/put", put("key", lease=1))
        revision, *contents = self.contents(self.synod)
        for node in lost:
            node.kill()
        self.assertIn("no quorum", self.save(survivor).stderr)
        (survivor.data_dir / "allow-stale-backup").touch()
        self.assertIn("no quorum", self.save(self.synod.balancer).stderr)
        self.assertEqual(self.save(survivor).returncode, 0)
        survivor.stop()

        alone = f"--initial-cluster={survivor.name}={survivor.advertised_peer_url}"
        self.restore(survivor, alone)
        self.expect_rejection(survivor, "it is for 1 member(s), but --initial-cluster lists 3")
        survivor.flags += [alone, "--initial-cluster-state=existing"]
        survivor.start()
        new_revision, *new_contents = self.contents(self.synod)
        self.assertEqual(new_contents, contents)
        self.assertGreater(int(new_revision), int(revision))

        survivor.put("later", "value")
        survivor.restart()
        self.assertEqual(call_any(self.synod, "kv/range", ALL_KEYS)["count"], "2")

    def test_all_members_start_on_a_snapshot_of_etcd(self):
        self.start_etcd()
        self.etcd.nodes[0].put("key", "value")
        self.save(self.etcd.nodes[0])
        for node in self.synod.nodes:
            self.restore(node, "--bump-revision=1000", "--mark-compacted")
        self.synod.start()
        self.assertEqual(self.contents(self.synod)[1:], self.contents(self.etcd)[1:])

    def test_directory_that_was_migrated_is_not_imported_again(self):
        self.synod.start()
        node = self.synod.nodes[0]
        self.save(node)
        node.stop()
        self.restore(node)
        flags = [flag for flag in node.identity_flags() if not flag.startswith("--data-dir")]
        result = self.synod.synodctl("migrate", node.data_dir, *flags,
                                     f"--data-dir={node.data_dir}/synod")
        self.assertEqual(result.returncode, 0, result.stderr)
        self.expect_rejection(node, "it has already been migrated")

    def test_data_that_needs_an_operator_is_not_imported(self):
        self.start_etcd()
        member, node = self.etcd.nodes[0], self.synod.nodes[0]
        member.put("k" * 9000, "value")
        self.save(member)
        self.restore(node)
        self.expect_rejection(node, "the data exceeds Synod's limits")

        # Once etcd has run on a restore, each member may have different data.
        member.call("kv/deleterange", ALL_KEYS)
        self.save(member)
        for other in self.etcd.nodes:
            other.kill()
            self.restore(other)
        self.start_etcd()
        member.stop()
        node.data_dir = member.data_dir
        node.log_path.unlink()
        self.expect_rejection(node, "is an etcd data directory")


if __name__ == "__main__":
    main()
