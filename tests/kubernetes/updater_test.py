#!/usr/bin/env -S python3 -B
"""Tests which pod the chart's updater evicts. rollout_test.py runs it against the real Kubernetes.

    updater_test.py BUILD_DIR [UNITTEST_ARGUMENT...]
"""
import os
import pathlib
import sys
import tempfile
import unittest
from typing import Any

from launch.process import Process, wait_for
from mock_api import MockApi, wait_for_log

BUILD = pathlib.Path(sys.argv.pop(1)).resolve()
PROGRAMS = pathlib.Path(os.environ.get("SYNOD_E2E_BIN_DIR", BUILD / "bin"))
VOTERS = "/apis/apps/v1/namespaces/1234/statefulsets/kv-node"
PODS = "/api/v1/namespaces/1234/pods"


def make_pod(ordinal: int, state: str) -> Any:
    """`state` is "missing", "unreadable", or "old" or "new" with "-unready" or "-stopping"."""
    revision, _, trouble = state.partition("-")
    if failure := {"missing": 404, "unreadable": 500}.get(revision):
        return failure
    metadata = {"uid": f"uid-{ordinal}", "labels": {"controller-revision-hash": revision}}
    if trouble == "stopping":
        metadata["deletionTimestamp"] = "2000-01-01T00:00:00Z"
    return {"metadata": metadata, "status": {"conditions": [
        {"type": "Initialized", "status": "True"},
        {"type": "Ready", "status": str(trouble != "unready")}]}}


class UpdaterTest(unittest.TestCase):
    def setUp(self) -> None:
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.api = self.enterContext(MockApi(self.directory))

    def set_pods(self, states: str) -> Any:
        """Returns the StatefulSet, whose status claims that all pods are ready and outdated."""
        count = len(states.split())
        self.api.objects = {f"{PODS}/kv-node-{ordinal}": make_pod(ordinal, state)
                            for ordinal, state in enumerate(states.split())}
        self.api.objects[VOTERS] = {
            "metadata": {"generation": 2, "annotations": {"synod/spec-hash": "abc"}},
            "spec": {"replicas": count},
            "status": {"observedGeneration": 2, "updateRevision": "new", "replicas": count,
                       "readyReplicas": count}}
        return self.api.objects[VOTERS]

    def run_until(self, message: str) -> Process:
        self.api.posts.clear()
        updater = Process(PROGRAMS / "synodctl", self.directory / "updater.log")
        updater.log_path.write_text("")
        updater.flags = ["__update-pods", "--namespace=1234", "--stateful-sets=kv-node=abc",
                         "--once=true", *self.api.flags]
        updater.start()
        self.addCleanup(updater.kill)
        wait_for_log(updater, message)
        return updater

    def expect_no_eviction(self, message: str) -> None:
        self.run_until(message).kill()
        self.assertEqual(self.api.posts, [])

    def test_evicts_an_outdated_pod_if_all_others_are_ready(self) -> None:
        for states, ordinal in [("old old old", 2), ("old old new", 1), ("old-unready old old", 0),
                                ("new old-unready new", 1), ("old-unready", 0)]:
            with self.subTest(states):
                self.set_pods(states)
                self.run_until(f"replacing kv-node-{ordinal}").kill()
                path, eviction = self.api.posts[0]
                self.assertEqual(path, f"{PODS}/kv-node-{ordinal}/eviction")
                self.assertEqual(eviction["deleteOptions"]["preconditions"],
                                 {"uid": f"uid-{ordinal}"})

    def test_evicts_nothing_while_another_pod_may_be_down(self) -> None:
        for states, message in [
                ("old old new-unready", "waiting for kv-node-2 to become ready\n"),
                ("old old old-stopping", "waiting for kv-node-2 "),
                ("missing old old", "waiting for kv-node-0 "),
                ("unreadable old old", "HTTP status 500"),
                ("old-unready old-unready new-unready", "delete the pods that cannot"),
                ("old-unready old-unready old-unready", "delete the pods that cannot"),
                ("old old old old-unready new-unready", "waiting for kv-node-3, kv-node-4 ")]:
            with self.subTest(states):
                self.set_pods(states)
                self.expect_no_eviction(message)

    def test_waits_for_the_stateful_set_of_its_own_release(self) -> None:
        self.set_pods("old old old")["metadata"]["annotations"]["synod/spec-hash"] = "other"
        self.expect_no_eviction("synod/spec-hash=abc")

    def test_ignores_the_status_of_an_earlier_template(self) -> None:
        self.set_pods("new new new")["status"].update(observedGeneration=1, updatedReplicas=3)
        self.expect_no_eviction("waiting for Kubernetes")

    def test_waits_until_removed_members_have_stopped(self) -> None:
        self.set_pods("old old old")["status"]["replicas"] = 5
        self.expect_no_eviction("removed members")

    def test_exits_when_all_pods_are_updated_and_ready(self) -> None:
        self.set_pods("new new new")
        updater = self.run_until("all pods are up to date")
        wait_for("the updater to exit", lambda: not updater.is_running())
        self.assertEqual(self.api.posts, [])


if __name__ == "__main__":
    unittest.main(verbosity=2)
