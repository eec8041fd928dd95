#!/usr/bin/env python3
"""Tests that a cluster is not bootstrapped twice, with a mock of the Kubernetes API on loopback.

    recorder_test.py BUILD_DIR [UNITTEST_ARGUMENT...]
"""
import os
import pathlib
import shutil
import subprocess
import sys
import unittest

from launch.cluster import Cluster, encode
from launch.process import TIMEOUT_SECONDS, Process, wait_for
from mock_api import MockApi, wait_for_log

BUILD = pathlib.Path(sys.argv.pop(1)).resolve()
PROGRAMS = pathlib.Path(os.environ.get("SYNOD_E2E_BIN_DIR", BUILD / "bin"))
SEEDS = "/api/v1/namespaces/1234/configmaps/kv-seeds"
VOTERS = "/apis/apps/v1/namespaces/1234/statefulsets/kv-node"


class RecorderTest(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster(PROGRAMS))

    def test_records_a_cluster_only_after_it_has_a_quorum(self):
        account = self.cluster.directory / "account"
        api = self.enterContext(MockApi(account))
        api.objects = {SEEDS: {"data": {"initial-cluster": "a"}}, VOTERS: {"status": {}}}
        (account / "token").write_text("expired")
        recorder = Process(PROGRAMS / "synodctl", self.cluster.directory / "recorder.log")
        recorder.flags = ["__record-bootstrap", "--namespace=1234", "--clusters=kv-node=kv-seeds",
                          "--once=true", *api.flags]
        recorder.start()
        self.addCleanup(recorder.kill)
        wait_for_log(recorder, "HTTP status 401")

        (account / "token").write_text(api.token)
        wait_for_log(recorder, "waiting for a ready pod")
        self.assertEqual(api.objects[SEEDS]["data"], {"initial-cluster": "a"})

        api.objects[VOTERS] = {"status": {"readyReplicas": 1}}
        wait_for_log(recorder, "kv-node: recorded")
        self.assertEqual(api.objects[SEEDS]["data"],
                         {"initial-cluster": "a", "allow-bootstrap": "false"})
        wait_for("the recorder to exit", lambda: not recorder.is_running())

    def test_recorded_cluster_returns_only_from_a_backup_after_losing_all_volumes(self):
        nodes = self.cluster.nodes
        for node in nodes:
            node.flags += ["--initial-cluster-state=auto", "--allow-auto-join"]
        self.cluster.start()
        nodes[0].put("key", "value")
        backup = self.cluster.directory / "backup.db"
        self.assertEqual(self.cluster.synodctl("snapshot", "save", backup).returncode, 0)

        for node in nodes:
            node.kill()
            shutil.rmtree(node.data_dir)
            node.environment["SYNOD_NODE_ALLOW_BOOTSTRAP"] = "false"
        for node in nodes:
            node.start()
        for node in nodes:
            wait_for_log(node, "no member has data, and --allow-bootstrap is false")

        for node in nodes:
            node.kill()
        for node in nodes:
            subprocess.run([PROGRAMS / "synodctl", "restore", backup, "--if-empty", "--",
                            *node.default_flags(), *node.flags], env=node.environment,
                           timeout=TIMEOUT_SECONDS, check=True, stdout=subprocess.DEVNULL)
            node.start()
        nodes[0].wait_until_ready()
        response = nodes[0].call("kv/range", {"key": encode("key")})
        self.assertEqual(response["kvs"][0]["value"], encode("value"))


if __name__ == "__main__":
    unittest.main(verbosity=2)
