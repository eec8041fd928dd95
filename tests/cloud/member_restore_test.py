#!/usr/bin/env python3
"""Tests `synodctl restore`, and the other steps that an orchestrator repeats or reorders."""
import json
import re
import shlex
import shutil
import signal

from cloud_test_case import CloudTestCase, main
from launch.process import wait_for

AUTO = ["--initial-cluster-state=auto", "--allow-auto-join", "--initial-cluster-token=secret"]


class MemberRestoreTest(CloudTestCase):
    def setUp(self):
        super().setUp()
        self.archive = self.directory / "archive"
        self.snapshot = self.directory / "backup.db"

    def config_flag(self, node):
        path = self.directory / f"{node.name}.json"
        settings = (flag[2:].partition("=") for flag in node.default_flags() + node.flags)
        path.write_text(json.dumps({name: value or True for name, _, value in settings}))
        return f"--config-file={path}"

    def restore(self, node, source, *flags):
        return self.ctl("restore", source, self.config_flag(node), *flags)

    def wipe(self, *nodes):
        for node in nodes:
            node.kill()
            shutil.rmtree(node.data_dir)

    def restore_cluster(self, cluster, source):
        """Starts each member before the next one is restored. Returns the last output."""
        self.wipe(*cluster.nodes)
        for node in cluster.nodes:
            output = self.restore(node, source, "--if-empty")
            node.start()
        cluster.balancer.restart()
        for server in (*cluster.nodes, cluster.balancer):
            server.wait_until_ready()
        return output

    def put_at(self, node):
        """Returns the revision."""
        output = self.ctl("put", "other", "v", "-wjson", f"--endpoints={node.client_address}")
        return json.loads(output)["header"]["revision"]

    def expect_value(self, server, value):
        server.wait_until_ready()
        self.assertEqual(self.ctl("get", "key", f"--endpoints={server.client_address}"),
                         f"key\n{value}\n")

    def test_one_command_per_member(self):
        cluster = self.start_cluster(3, ["--initial-cluster-token=secret"])
        for value in ("first", "second"):  # The second restore finds two clusters in the archive.
            revision = self.put("key", value)
            self.start_agent(self.archive).stop()
            self.restore_cluster(cluster, self.archive)
            self.expect_value(cluster.balancer, value)
            self.assertGreater(self.put("key", "lost"), revision + 1000)
        node = cluster.nodes[0]
        self.assertIn("already holds", self.restore(node, "s3://gone/backup", "--if-empty"))
        self.expect_error("already holds", "restore", self.archive, self.config_flag(node))
        self.wipe(node)
        self.expect_error("is running", "restore", self.archive, self.config_flag(node))

    def test_second_restore_of_a_snapshot_gets_a_higher_revision(self):
        cluster = self.start_cluster(3)
        self.ctl("snapshot", "save", self.snapshot)
        seen = 0
        for _ in range(2):
            self.restore_cluster(cluster, self.snapshot)
            revision = self.put_at(cluster.nodes[0])
            self.assertGreater(revision, seen)
            seen = self.put_at(cluster.nodes[1])
            self.assertEqual(seen, revision + 1)

    def test_members_agree_although_the_archive_grows(self):
        self.start_cluster()
        self.start_agent(self.archive)
        target = self.put("key", "old")
        cluster = self.start_cluster(3)
        self.wipe(*cluster.nodes)
        for node in cluster.nodes:
            newest = self.put("key", "new")
            self.await_archived(self.archive, newest)
            self.restore(node, self.archive, f"--rev={target}")
            node.start()
        for node in cluster.nodes:
            self.expect_value(node, "old")
        self.assertGreater(self.put_at(cluster.nodes[0]), newest)

    def test_member_that_lost_its_volume_joins(self):
        cluster = self.start_cluster(3, AUTO)
        self.put("key", "old")
        self.ctl("snapshot", "save", self.snapshot)
        self.restore_cluster(cluster, self.snapshot)
        self.put("key", "new")
        first, second, third = cluster.nodes
        self.wipe(first)
        self.assertIn("will join", self.restore(first, self.snapshot, "--if-empty"))
        first.start()
        self.expect_value(first, "new")

        # The command cannot see that the other members have data while they are down.
        for node in cluster.nodes:
            node.stop()
        self.wipe(second)
        self.assertIn("Restored", self.restore(second, self.snapshot, "--if-empty"))
        for node in (second, first, third):
            node.start()
        self.expect_value(second, "new")

    def test_members_with_different_points_form_no_cluster(self):
        cluster = self.start_cluster(3, AUTO)
        agent = self.start_agent(self.archive)
        old, new = self.put("key", "old"), self.put("key", "new")
        agent.stop()
        self.wipe(*cluster.nodes)
        self.expect_error("absolute", "restore", self.archive, self.config_flag(cluster.nodes[0]),
                          "--time=1s")
        for node, revision in zip(cluster.nodes, (new, new, old)):
            self.restore(node, self.archive, f"--rev={revision}")
            node.log_path.unlink()
            node.start()
        for node in cluster.nodes:
            wait_for("the reason", lambda: "the same backup" in node.log_path.read_text())
        self.wipe(node)
        self.restore(node, self.archive, f"--rev={new}")
        node.start()
        self.expect_value(node, "new")

    def test_rehearsal_does_not_hide_the_running_cluster(self):
        self.start_cluster()
        self.start_agent(self.archive)
        self.ctl("snapshot", "save", self.snapshot)
        production = self.environment.pop("SYNODCTL_ENDPOINTS")
        rehearsal = self.start_cluster()
        self.restore_cluster(rehearsal, self.snapshot)
        self.start_agent(self.archive).stop()
        self.environment["SYNODCTL_ENDPOINTS"] = production
        revision = self.put("key", "value")
        wait_for("the write in the archive",
                 lambda: revision in (w["last_revision"] for w in self.windows(self.archive)))
        node = rehearsal.nodes[0]
        self.wipe(node)
        self.expect_error("--cluster-uuid", "restore", self.archive, self.config_flag(node))

    def test_mistakes_write_nothing(self):
        node = self.start_cluster().nodes[0]
        key, _ = (self.ctl("backup", "keygen", self.directory / name).strip() for name in "ab")
        self.start_agent(self.archive, f"--recipient={key}").stop()
        self.ctl("snapshot", "save", self.snapshot)
        self.snapshot.write_bytes(self.snapshot.read_bytes()[:-1000])
        mixed = shutil.copytree(self.archive, self.directory / "mixed")
        self.ctl("snapshot", "save", f"--dir={mixed}")
        self.wipe(node)
        for pattern, *arguments in (
                ("missing", self.directory / "missing"),
                ("backup.db", self.snapshot),
                ("both an archive and snapshots", mixed),
                ("--identity", self.archive),
                ("encrypted", self.archive, f"--identity={self.directory}/b"),
                ("999", self.archive, f"--identity={self.directory}/a", "--rev=999"),
                ("other", self.archive, "--", "--name=other"),
                ("other", self.archive, "--", "--name=other", *AUTO,
                 "--initial-advertise-peer-urls=http://127.0.0.1:1")):
            self.expect_error(pattern, "restore", self.config_flag(node), *arguments)
            self.assertFalse(node.data_dir.exists(), pattern)
        self.expect_error("--config-file", "restore", self.archive)

    def test_printed_commands_bring_back_the_shards(self):
        cluster = self.start_cluster()
        agent = self.start_agent(self.archive)
        shard = self.add_shard("s1").nodes[0]
        self.ctl("shard", "move", "key", "--to=s1", "--observe=0")
        self.ctl("shard", "move", "/jobs/", "--to=s1", "--force")
        self.put("key", "value")
        self.ctl("snapshot", "save", self.snapshot)
        agent.stop()
        for source in (self.archive, self.snapshot):
            self.wipe(shard)
            output = self.restore_cluster(cluster, source)
            shard.start()
            shard.wait_until_ready()
            for command in re.findall("^  synodctl (.*)", output, re.MULTILINE):
                self.ctl(*shlex.split(command))
            self.expect_value(shard, "value")

    def test_stopping_majority_waits_for_its_removal(self):
        cluster = self.start_cluster(3, [*AUTO, "--quorum-stop-timeout=2m"])
        first, second, third = cluster.nodes
        third.stop()
        second.send_signal(signal.SIGTERM)
        wait_for("the delay", lambda: "delaying the shutdown" in second.log_path.read_text())
        self.put("key", "value")
        self.ctl("member", "prune", "--keep=n1")
        wait_for("the shutdown", lambda: not second.is_running())
        self.expect_value(first, "value")
        first.stop()


main()
