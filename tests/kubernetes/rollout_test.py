#!/usr/bin/env -S python3 -B
"""Tests rolling updates with a real API server, real controllers, Helm and the chart's updater.

    rollout_test.py PREVIOUS_RELEASE lab|newest [UNITTEST_ARGUMENT...]

PREVIOUS_RELEASE is the commit to upgrade from. The second argument selects the StatefulSet
controller: that of the lab's Kubernetes, or the newer one from install.sh. No member runs, so the
test needs neither root nor containers. lab.sh describes SYNOD_LAB_DIR and SYNOD_BIN_DIR.
"""
import os
import pathlib
import subprocess
import sys
import tempfile
import unittest
from collections.abc import Callable

from launch.process import ROOT, wait_for
from simulated_kubelet import (BROKEN_IMAGE, BROKEN_NODE_IMAGE, ControlPlane, SimulatedKubelet,
                               image_of, owner_of)

PREVIOUS_RELEASE = sys.argv.pop(1)
USES_NEWEST_CONTROLLER = {"lab": False, "newest": True}[sys.argv.pop(1)]
LAB = pathlib.Path(os.environ.get("SYNOD_LAB_DIR", ROOT / "build/kubernetes"))
PROGRAMS = pathlib.Path(os.environ.get("SYNOD_BIN_DIR", ROOT / "build/release/bin"))
CHART = "deploy/helm/synod"
OLD, NEW = "synod:old", "synod:new"

# Installs or upgrades to an image, with the chart or the manifests of a source tree.
Deploy = Callable[[pathlib.Path, str], object]


class RolloutTest(unittest.TestCase):
    plane: ControlPlane
    previous: pathlib.Path

    @classmethod
    def setUpClass(cls) -> None:
        for part in ["helm", "cluster"] + ["controller"] * USES_NEWEST_CONTROLLER:
            subprocess.run([ROOT / "tests/kubernetes/install.sh", part], check=True)
        controller = LAB / "controller/statefulset-controller" if USES_NEWEST_CONTROLLER else None
        cls.plane = cls.enterClassContext(ControlPlane(PROGRAMS, LAB, controller))
        cls.plane.start()
        cls.previous = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        archive = subprocess.check_output(["git", "archive", PREVIOUS_RELEASE, "deploy"], cwd=ROOT)
        subprocess.run(["tar", "-xC", cls.previous], input=archive, check=True)

    def use_namespace(self, namespace: str) -> None:
        self.namespace = namespace
        self.plane.run("kubectl", "create", "namespace", namespace)
        self.kubelet = self.enterContext(SimulatedKubelet(self.plane, namespace))

    def kubectl(self, *arguments: str | pathlib.Path, stdin: str = "") -> str:
        return self.plane.run("kubectl", f"--namespace={self.namespace}", *arguments, stdin=stdin)

    def helm(self, *arguments: str | pathlib.Path) -> str:
        return self.plane.run("helm", f"--namespace={self.namespace}", *arguments)

    def deploy(self, source: pathlib.Path, image: str, *flags: str) -> None:
        self.helm("upgrade", "--install", "synod", source / CHART,
                  f"--set=image.tag={image.partition(':')[2]}", *flags)

    def images(self, stateful_set: str = "synod-node") -> list[str]:
        return [image_of(pod) for pod in self.kubelet.pods() if owner_of(pod) == stateful_set
                and "deletionTimestamp" not in pod["metadata"]]

    def wait_for_images(self, images: list[str]) -> None:
        wait_for(f"the images {images}", lambda: self.images() == images)

    def wait_for_ready_voters(self, count: int) -> None:
        """Returns once the StatefulSet controller has acted on that number of ready pods."""
        wait_for(f"{count} ready voters",
                 lambda: self.kubelet.stateful_sets()[0]["status"].get("readyReplicas", 0) == count)

    def wait_for_updater(self, text: str) -> None:
        log = self.kubelet.updater_log
        wait_for(text, lambda: text in log.read_text().rstrip().rpartition("\n")[2])

    def install(self, deploy: Deploy, source: pathlib.Path = ROOT) -> None:
        deploy(source, OLD)
        self.wait_for_ready_voters(3)
        self.kubelet.max_down = 0

    def lose_quorum(self) -> None:
        self.kubelet.is_partitioned = True
        self.wait_for_ready_voters(0)

    def check_upgrade_from_previous_release(self, deploy: Deploy) -> None:
        """The first attempt stalls, and meets a moment without a quorum. The second succeeds."""
        self.install(deploy, self.previous)
        deploy(ROOT, BROKEN_NODE_IMAGE)
        self.wait_for_images([OLD, OLD, BROKEN_NODE_IMAGE])
        self.lose_quorum()
        self.assertEqual(self.images(), [OLD, OLD, BROKEN_NODE_IMAGE])
        self.wait_for_updater("waiting for synod-node-0, synod-node-1, synod-node-2")
        self.kubelet.is_partitioned = False
        self.wait_for_ready_voters(2)
        self.assertEqual(self.images(), [OLD, OLD, BROKEN_NODE_IMAGE])

        deploy(ROOT, NEW)
        self.kubectl("rollout", "status", "deployment/synod-updater")
        self.assertEqual(self.images(), [NEW] * 3)
        self.assertEqual(self.kubelet.max_down, 1)

    def test_helm_upgrades_and_rolls_back_one_voter_at_a_time(self) -> None:
        self.use_namespace("helm")
        self.check_upgrade_from_previous_release(self.deploy)
        self.helm("rollback", "synod", "1", "--wait")
        self.assertEqual(self.images(), [OLD] * 3)
        self.assertEqual(self.kubelet.max_down, 1)

    def test_client_side_helm_upgrades_one_voter_at_a_time(self) -> None:
        self.use_namespace("client-side")
        self.check_upgrade_from_previous_release(
            lambda source, image: self.deploy(source, image, "--server-side=false",
                                              "--reuse-values"))

    def test_server_side_apply_upgrades_one_voter_at_a_time(self) -> None:
        def apply(source: pathlib.Path, image: str) -> None:
            manifests = self.helm("template", "synod", source / CHART, "--kube-version=1.34.0",
                                  f"--set=image.tag={image.partition(':')[2]}")
            self.kubectl("apply", "--server-side", "--filename=-", stdin=manifests)

        self.use_namespace("server-side")
        self.check_upgrade_from_previous_release(apply)

    def test_plain_manifests_upgrade_one_voter_at_a_time(self) -> None:
        overlay = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

        def apply(source: pathlib.Path, image: str) -> None:
            (overlay / "kustomization.yaml").write_text(
                f"resources: [{os.path.relpath(source / 'deploy/kubernetes', overlay)}]\n"
                f"images: [{{name: synod, newTag: {image.partition(':')[2]}}}]\n")
            self.kubectl("apply", "--kustomize", overlay)

        self.use_namespace("synod")
        self.check_upgrade_from_previous_release(apply)

        self.kubectl("set", "image", "statefulset/synod-node", f"node={OLD}")
        self.wait_for_images([OLD] * 3)
        self.assertEqual(self.kubelet.max_down, 1)

    def test_image_that_cannot_start_reaches_no_voter(self) -> None:
        self.use_namespace("missing-image")
        self.install(self.deploy)
        self.deploy(ROOT, BROKEN_IMAGE)
        self.lose_quorum()
        self.assertEqual(self.images(), [OLD] * 3)

    def test_helm_waits_for_voters_shards_and_read_replicas(self) -> None:
        values = "--set=nodes.replicas=5,readReplicas.replicas=1,shards[0].name=s1"
        self.use_namespace("wait")
        self.deploy(ROOT, OLD, values, "--wait")
        self.kubelet.max_down = 0
        self.deploy(ROOT, NEW, values, "--wait")
        self.assertEqual(
            self.images() + self.images("synod-replica") + self.images("synod-shard-s1"), [NEW] * 9)

        self.deploy(ROOT, BROKEN_NODE_IMAGE, values)
        self.wait_for_images([NEW] * 4 + [BROKEN_NODE_IMAGE])
        self.helm("rollback", "synod", "--wait")
        self.assertEqual(self.images() + self.images("synod-shard-s1"), [NEW] * 8)
        self.assertEqual(self.kubelet.max_down, 1)

    @unittest.skipUnless(USES_NEWEST_CONTROLLER, "the lab's controller replaces only one pod")
    def test_rolling_update_of_kubernetes_would_replace_every_voter(self) -> None:
        self.use_namespace("negative-control")
        self.install(
            lambda source, image: self.deploy(source, image, "--set=updater.enabled=false"))
        self.kubectl("patch", "statefulset/synod-node",
                     '--patch={"spec": {"updateStrategy": {"type": "RollingUpdate",'
                     ' "rollingUpdate": {"partition": 0}}}}')
        self.kubectl("set", "image", "statefulset/synod-node", f"node={BROKEN_IMAGE}")
        self.wait_for_images([OLD, OLD, BROKEN_IMAGE])
        self.lose_quorum()
        self.wait_for_images([BROKEN_IMAGE] * 3)


if __name__ == "__main__":
    unittest.main(verbosity=2)
