#!/usr/bin/env python3
"""Tests what a new user tries first: a copied configuration, the help, and an undo."""
import re
import shlex
import subprocess

from cloud_test_case import PROGRAMS, CloudTestCase, main
from launch.process import wait_for


def run(program, *arguments):
    return subprocess.run([PROGRAMS / program, *arguments], stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, timeout=60, check=False).stdout


class FirstUseTest(CloudTestCase):
    def test_copied_etcd_settings_only_warn(self):
        path = self.directory / "etcd.yaml"
        path.write_text("max-request-bytes: 33554432\nenable-log-rotation: true\ndebug: true\n"
                        "log-package-levels: etcdmain=CRITICAL\n")
        log = self.start_cluster(flags=[f"--config-file={path}"]).nodes[0].log_path.read_text()
        for line in path.read_text().splitlines():
            self.assertRegex(log, "(?i)warn.*" + line.split(":")[0])

    def test_security_sections_of_old_etcd_files_are_accepted(self):
        path = self.directory / "etcd.yaml"
        path.write_text("client-transport-security: {ca-file: ''}\n"
                        "peer-transport-security: {ca-file: '', peer-client-cert-auth: false}\n")
        self.assertIn("is valid", run("synod-node", "--check-config", f"--config-file={path}"))

    def test_all_configuration_errors_appear_at_once(self):
        flags = ["--nmae=a", "--max-txn-ops=0", "--snapshot-count=many",
                 "--listen-metrics-urls=https://127.0.0.1:1"]
        output = re.sub("; allowed.*", "", run("synod-node", "--check-config", *flags))
        for flag in flags:
            self.assertIn(flag.split("=")[0], output)

    def test_short_help_fits_one_screen(self):
        def commands(*words):
            yield ("synodctl", *words)
            for line in run("synodctl", "__complete", *words, "").splitlines():
                if len(words) < 2 and words[:1] not in (("help",), ("completion",)):
                    yield from commands(*words, line.split()[0])

        for command in (("synod-node",), ("synod-balancer",), ("synod-bench",), *commands()):
            lines = run(*command, "-h").splitlines()
            self.assertLessEqual(sum(1 + len(line[1:]) // 80 for line in lines), 24, command)

    def test_history_leads_to_undo_across_shards(self):
        balancer = self.start_cluster().balancer
        self.add_shard("s1")
        for key in ("/jobs/a/1", "/jobs/a/2", "/jobs/b"):
            balancer.put(key, '{"state": "queued"}')
        self.ctl("shard", "move", "/jobs/a", "--to=s1", "--observe=0")
        self.ctl("del", "/jobs/a/", "--prefix")
        for i in range(300):
            balancer.put("other", str(i))
        balancer.put("/jobs/b", '{"state": "done"}')

        history = self.ctl("history", "/jobs/", "--prefix")
        self.assertRegex(history, r"updated /jobs/b\n.*deleted 2 keys.*\n(.*created.*\n){3}To ")
        self.assertRegex(self.ctl("history", "/jobs/b", "--diff"), r'- .*"queued"\n +\+ .*"done"')
        command = shlex.split(history.splitlines()[-1])[1:]
        self.assertIn('+   "state": "queued"', self.ctl(
            *command, "--diff", "--apply", f"--save-plan={self.directory}/plan"))
        self.assertEqual(self.ctl("get", "/jobs/", "--prefix").count("queued"), 2)
        self.assertIn("/jobs/", self.ctl("du"))

    def test_history_finds_range_delete_on_busy_prefix(self):
        balancer = self.start_cluster().balancer
        for key in "/jobs/a", "/jobs/b":
            balancer.put(key, "queued")
        self.ctl("del", "/jobs/", "--prefix")
        for i in range(300):
            balancer.put("/jobs/heartbeat", str(i))
        self.ctl("del", "/jobs/heartbeat")
        history = self.ctl("history", "/jobs/", "--prefix")
        self.assertRegex(history, r"\.\.\.\n +4 .*deleted 2 keys.*\nFor older changes, add --rev=285")
        self.ctl(*shlex.split(history.splitlines()[-1])[1:], "--prefix", "--apply",
                 f"--save-plan={self.directory}/plan")
        self.assertEqual(self.ctl("get", "/jobs/", "--prefix").count("queued"), 2)

    def test_top_covers_all_shards(self):
        self.start_cluster()
        shard = self.add_shard("s1")
        wait_for("both shards",
                 lambda: re.search("(?s)^Healthy.*s1/n1", self.try_ctl("top", "-n1").stdout))
        shard.nodes[0].kill()
        self.assertRegex(self.try_ctl("top", "-n1").stdout, "^Critical: .*s1")

    def test_time_before_the_cluster_only_makes_a_plan(self):
        self.start_cluster()
        self.put("key", "value")
        undo = ("undo", "key", "--exact", "--to-time=10m")
        self.assertIn("1 to delete", self.ctl(*undo, f"--save-plan={self.directory}/a"))
        self.expect_error("start of the cluster", *undo, f"--save-plan={self.directory}/b", "--apply")
        self.assertEqual(self.ctl("get", "key"), "key\nvalue\n")

    def test_endpoints_of_etcdctl_apply(self):
        self.start_cluster()
        endpoints = self.environment["ETCDCTL_ENDPOINTS"] = self.environment.pop("SYNODCTL_ENDPOINTS")
        for command in ("user add root:secret", "user grant-role root root", "auth enable"):
            self.ctl(*command.split())
        self.environment |= {"ETCDCTL_USER": "root", "ETCDCTL_PASSWORD": "secret"}
        self.put("key", "value")
        self.ctl("get", "key", "--user=root:secret")
        self.expect_error("user name is empty", "get", "key", f"--endpoints={endpoints}")


main()
