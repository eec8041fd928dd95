"""Checks that real applications keep working through faults, moves and an undo. See run.sh.

    scenario.py PROGRAMS LOG_DIRECTORY

Synod runs with default flags, and the applications know only the addresses of balancers. The
scenario prints one line per phase, and stops after the first phase in which an operation or a check
fails.
"""
import contextlib
import pathlib
import shutil
import signal
import sys
import time

from application import Client
from auto_sync import AutoSyncClient
from launch.cluster import Cluster, encode
from launch.process import wait_for
from patroni_cluster import PatroniCluster
from seaweedfs import SeaweedFs
from traefik import Traefik

# The number of operations that each client must complete before the scenario takes its next step.
OPERATIONS_PER_STEP = 8
# Long enough for applications to have replaced their endpoints with those in the member list.
SETTLE_SECONDS = 120
FREEZE_SECONDS = 25
MOVE_TIMEOUT_SECONDS = 600


class Scenario(contextlib.ExitStack):
    def __init__(self, programs, log_directory):
        super().__init__()
        self.root = self.enter_context(Cluster(programs, "root"))
        self.shard = self.enter_context(Cluster(programs, "s1"))
        self.callback(self.save_logs, log_directory)
        self.applications = [self.enter_context(application(self.root))
                             for application in (PatroniCluster, Traefik, SeaweedFs,
                                                 AutoSyncClient)]
        self.clients = []

    def run(self):
        self.phase("start", self.start)
        self.phase("run undisturbed", time.sleep, SETTLE_SECONDS)
        self.phase("kill the root's leader", self.kill_leader, self.root)
        self.phase("freeze the root's leader", self.freeze_leader, self.root)
        self.phase("add a shard", self.add_shard)
        self.phase("move to the shard", self.move, self.shard)
        self.phase("kill the root's leader", self.kill_leader, self.root)
        self.phase("kill the shard's leader", self.kill_leader, self.shard)
        self.phase("freeze the shard's leader", self.freeze_leader, self.shard)
        self.phase("restart all nodes", self.restart_nodes)
        self.phase("undo in the shard", self.undo)
        self.phase("compact", self.compact)
        self.phase("move to the root", self.move, self.root)
        self.phase("undo in the root", self.undo)
        self.phase("compact", self.compact)

    def phase(self, name, action, *arguments):
        """Runs the action and checks all applications. The printed counts are cumulative."""
        print(f"{time.strftime('%T')} {name:26}", end="", flush=True)
        try:
            action(*arguments)
            self.wait_for_operations()
            for application in self.applications:
                application.verify()
        finally:
            print(", ".join(f"{client.name} {client.operations} operations, "
                            f"{len(client.failures)} failed" for client in self.clients))
            failures = [client.failures[0] for client in self.clients if client.failures]
            print(*failures, sep="", end="", flush=True)
        if failures:
            sys.exit(f"operations failed in the phase '{name}'")

    def start(self):
        self.root.start()
        for application in self.applications:
            application.start()
            self.clients.append(self.enter_context(Client(application)))

    def add_shard(self):
        for node in self.shard.nodes:
            node.start()
        for node in self.shard.nodes:
            node.wait_until_ready()
        endpoints = ",".join(node.client_address for node in self.shard.nodes)
        self.synodctl("shard", "add", self.shard.name, f"--shard-endpoints={endpoints}")

    def kill_leader(self, cluster):
        leader = cluster.leader()
        leader.kill()
        cluster.leader()  # Waits for the election.
        self.wait_for_operations()
        leader.start()
        leader.wait_until_ready()

    def freeze_leader(self, cluster):
        leader = cluster.leader()
        leader.send_signal(signal.SIGSTOP)
        time.sleep(FREEZE_SECONDS)
        leader.send_signal(signal.SIGCONT)
        leader.wait_until_ready()

    def restart_nodes(self):
        for node in self.root.nodes + self.shard.nodes:
            node.stop()
            node.start()
            node.wait_until_ready()

    def move(self, destination):
        for application in self.applications:
            self.synodctl("shard", "move", application.prefix, f"--to={destination.name}",
                          timeout=MOVE_TIMEOUT_SECONDS)

    def compact(self):
        """Discards the history in the ranges' previous owner, so that they can move again."""
        responses = [self.root.balancer.call("kv/range", {"key": encode(application.prefix)})
                     for application in self.applications]
        revision = max(int(response["header"]["revision"]) for response in responses)
        self.synodctl("compaction", str(revision))

    def undo(self):
        for application in self.applications:
            revision = application.damage()
            wait_for(f"the damage to {application.name}", application.is_damaged)
            self.wait_for_operations()
            plan = application.directory / f"undo-{revision}.plan"
            self.synodctl("undo", application.prefix, "--prefix",
                          f"--to-revision={revision - 1}", "--apply",
                          f"--save-plan={plan}", *application.undo_flags,
                          exit_code=application.undo_exit_code)
            wait_for(f"the repair of {application.name}", lambda: not application.is_damaged())

    def wait_for_operations(self):
        targets = {client: client.operations + OPERATIONS_PER_STEP for client in self.clients}
        for client, target in targets.items():
            wait_for(f"operations of {client.name}", lambda: client.operations >= target)

    def synodctl(self, *arguments, exit_code=0, **options):
        result = self.root.synodctl(*arguments, **options)
        transcript = f"$ synodctl {' '.join(arguments)}\n{result.stdout}{result.stderr}"
        with open(self.root.directory / "synodctl.log", "a") as log:
            log.write(transcript)
        if result.returncode != exit_code:
            raise AssertionError(f"unexpected exit code {result.returncode}:\n{transcript}")

    def save_logs(self, directory):
        for cluster in (self.root, self.shard):
            (directory / cluster.name).mkdir(parents=True)
            for log in cluster.directory.glob("*.log"):
                shutil.copy(log, directory / cluster.name)


def main():
    programs, log_directory = map(pathlib.Path, sys.argv[1:])
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))  # Runs the cleanup.
    with Scenario(programs, log_directory) as scenario:
        scenario.run()
    print("passed")


if __name__ == "__main__":
    main()
