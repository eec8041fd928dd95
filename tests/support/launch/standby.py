"""Three members of etcd, and a standby of them behind balancers that pass calls through."""
import contextlib
import subprocess

from .cluster import Balancer, Cluster
from .process import ROOT


class EtcdWithStandby(contextlib.ExitStack):
    """Leaving the `with` block kills the servers and deletes their files."""

    def __init__(self, programs):
        super().__init__()
        self.etcd = self.enter_context(Cluster(programs, "etcd"))
        self.synod = self.enter_context(Cluster(programs, "synod"))
        self.etcd_endpoints = ",".join(member.client_address for member in self.etcd.nodes)

    def start_etcd(self, *flags):
        program = subprocess.check_output([ROOT / "tests/bench/newest_etcd.sh"], text=True).strip()
        for member in self.etcd.nodes:
            member.program = program
            member.flags += flags
            member.start()
        for member in self.etcd.nodes:
            member.wait_for_url(member.metrics_url + "/health")

    def start_standby(self):
        snapshot = self.synod.directory / "etcd.db"
        self._synodctl("snapshot", "save", snapshot,
                       f"--endpoints={self.etcd.nodes[0].client_address}")
        for node in self.synod.nodes:
            self._synodctl("migrate", snapshot, "--standby", *node.identity_flags())
        snapshot.unlink()
        self.synod.balancer.flags.append(f"--etcd-endpoints={self.etcd_endpoints}")
        self.synod.start()

    def add_balancer(self, name):
        balancer = Balancer(self.synod, name)
        balancer.flags += self.synod.balancer.flags
        self.callback(balancer.kill)
        balancer.start()
        balancer.wait_until_ready()
        return balancer

    def switch(self):
        """Switches, kills etcd, and returns the command's output."""
        output = self._synodctl("migrate", f"--follow={self.etcd_endpoints}", "--switch")
        for member in self.etcd.nodes:
            member.kill()
        return output

    def _synodctl(self, *arguments):
        result = self.synod.synodctl(*arguments, timeout=1800)
        if result.returncode != 0:
            raise AssertionError(f"synodctl {arguments[0]} failed: {result.stderr}")
        return result.stdout
