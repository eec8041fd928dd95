"""The base class of the tests in this directory. Import it before any package from PyPI.

    NAME_test.py BUILD_DIR [UNITTEST_ARGUMENT...]
"""
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import unittest

from launch.cluster import Cluster
from launch.process import ROOT, TIMEOUT_SECONDS, Process, wait_for

PACKAGES = ROOT / "build/clients/python"
sys.path.insert(0, str(PACKAGES))
BUILD = pathlib.Path(sys.argv.pop(1)).resolve()
PROGRAMS = pathlib.Path(os.environ.get("SYNOD_E2E_BIN_DIR", BUILD / "bin"))
for variable in list(os.environ):
    if variable.startswith(("AWS_", "ETCD", "SYNOD")) or variable.lower().endswith("_proxy"):
        del os.environ[variable]


class CloudTestCase(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.environment = {"HOME": str(self.directory)}  # For synodctl.

    def start_cluster(self, size=1, flags=()):
        """The first cluster becomes the endpoint of synodctl."""
        cluster = self.enterContext(Cluster(PROGRAMS, size=size))
        for node in cluster.nodes:
            node.flags += flags
        cluster.start()
        self.environment.setdefault("SYNODCTL_ENDPOINTS", cluster.balancer.client_address)
        return cluster

    def add_shard(self, name):
        shard = self.start_cluster()
        shard.balancer.kill()
        self.ctl("shard", "add", name, f"--shard-endpoints=http://{shard.nodes[0].client_address}")
        return shard

    def try_ctl(self, *arguments):
        return subprocess.run([PROGRAMS / "synodctl", *arguments], capture_output=True, text=True,
                              env=os.environ | self.environment, timeout=TIMEOUT_SECONDS,
                              check=False)

    def ctl(self, *arguments):
        """Returns the output of a command that must succeed."""
        result = self.try_ctl(*arguments)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
        return result.stdout

    def expect_error(self, pattern, *arguments):
        result = self.try_ctl(*arguments)
        self.assertNotEqual(result.returncode, 0, result.stdout)
        self.assertRegex(result.stderr, pattern)

    def put(self, key, value):
        """Returns the revision."""
        return json.loads(self.ctl("put", key, value, "-w", "json"))["header"]["revision"]

    def start_agent(self, location, *flags, **environment):
        """Starts a backup agent, and waits until it has archived a new write."""
        agent = Process(PROGRAMS / "synodctl", self.directory / "agent.log")
        agent.flags = ["backup", "run", str(location), "--upload-interval=200ms", *flags]
        agent.environment = self.environment | environment
        agent.start()
        self.addCleanup(agent.kill)
        self.await_archived(location, self.put("agent", "started"))
        return agent

    def windows(self, location):
        """Returns the restorable ranges of revisions."""
        listing = json.loads(self.try_ctl("backup", "list", location, "-w", "json").stdout or "{}")
        return [window for cluster in listing.get("clusters", []) for window in cluster["windows"]]

    def await_archived(self, location, revision):
        try:
            wait_for(f"revision {revision} in the archive",
                     lambda: any(w["last_revision"] >= revision for w in self.windows(location)))
        except AssertionError as error:
            self.fail(f"{error}\n{(self.directory / 'agent.log').read_text()}")


def main():
    unittest.main(verbosity=2)
