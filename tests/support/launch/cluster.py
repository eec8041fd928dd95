"""A cluster of real nodes and a balancer on free loopback ports.

    with Cluster(programs, name="a") as cluster:
        cluster.nodes[0].flags.append("--quota-backend-bytes=1000000")
        cluster.start()
        cluster.balancer.put("key", "value")
        cluster.leader().kill()
"""
import base64
import json
import pathlib
import subprocess
import tempfile

from . import exposition
from .process import TIMEOUT_SECONDS, Process, fetch, free_address, wait_for


def encode(text):
    """Encodes a key or a value for the JSON gateway."""
    return base64.b64encode(text if isinstance(text, bytes) else text.encode()).decode()


def config(*arguments):
    """Returns the flags that a function of config.sh prints."""
    script = pathlib.Path(__file__).with_name("config.sh")
    return subprocess.check_output([script, "", *arguments], text=True).splitlines()


class Server(Process):
    """A node, a balancer or a backup agent."""

    def __init__(self, program, name, directory):
        super().__init__(program, directory / f"{name}.log")
        self.name = name
        self.client_address = free_address()
        self.metrics_address = free_address()  # For a balancer, this is the HTTP admin address.
        self.metrics_url = f"http://{self.metrics_address}"

    def get(self, path):
        """Returns the body of an endpoint on the metrics address."""
        return fetch(self.metrics_url + path)

    def metrics(self):
        return exposition.parse(self.get("/metrics"))

    def call(self, path, request):
        """Calls the JSON gateway. Raises urllib.error.HTTPError if the call fails."""
        return json.loads(fetch(f"http://{self.client_address}/v3/{path}", json.dumps(request)))

    def put(self, key, value):
        return self.call("kv/put", {"key": encode(key), "value": encode(value)})

    def wait_until_ready(self):
        self.wait_for_url(self.metrics_url + "/readyz")


class Node(Server):
    def __init__(self, cluster, name):
        super().__init__(cluster.programs / "synod-node", name, cluster.directory)
        self.data_dir = cluster.directory / name
        self.peer_address = free_address()
        # To route the node's inbound peer connections through a proxy, change this before starting
        # the cluster.
        self.advertised_peer_url = f"http://{self.peer_address}"
        self.cluster = cluster

    def identity_flags(self):
        """Returns the flags that a restore needs too."""
        members = ",".join(f"{node.name}={node.advertised_peer_url}" for node in self.cluster.nodes)
        return config("identity", self.name, self.data_dir, self.advertised_peer_url, members)

    def default_flags(self):
        return self.identity_flags() + config(
            "listeners", self.client_address, self.peer_address, self.metrics_address)

    def is_leader(self):
        return self.is_running() and self.metrics()["etcd_server_is_leader"].sum() == 1


class Balancer(Server):
    def __init__(self, cluster, name="balancer"):
        super().__init__(cluster.programs / "synod-balancer", name, cluster.directory)
        self.admin_grpc_address = free_address()
        self.cluster = cluster

    def default_flags(self):
        return config("balancer", self.client_address, self.metrics_address,
                      self.admin_grpc_address,
                      ",".join(node.client_address for node in self.cluster.nodes))


class BackupAgent(Server):
    def __init__(self, cluster):
        super().__init__(cluster.programs / "synodctl", "agent", cluster.directory)
        self.cluster = cluster

    def default_flags(self):
        return ["backup", "run", str(self.cluster.directory / "archive"),
                f"--endpoints={self.cluster.balancer.client_address}",
                f"--listen-metrics={self.metrics_address}"]


class Cluster:
    """Nothing runs before start(). Leaving the `with` block kills the servers and deletes their
    files."""

    def __init__(self, programs, name="test", size=3):
        self.programs = pathlib.Path(programs).resolve()
        self.name = name
        self._temporary = tempfile.TemporaryDirectory(prefix="synod-cluster-")
        self.directory = pathlib.Path(self._temporary.name)
        self.nodes = [Node(self, f"n{i + 1}") for i in range(size)]
        self.balancer = Balancer(self)
        self.agents = []

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for server in [*self.agents, self.balancer, *self.nodes]:
            server.kill()
        self._temporary.cleanup()

    def start(self):
        """Starts all servers and waits until they are ready."""
        for node in self.nodes:
            node.start()
        for node in self.nodes:
            node.wait_until_ready()
        self.balancer.start()
        self.balancer.wait_until_ready()

    def start_backup_agent(self):
        agent = BackupAgent(self)
        self.agents.append(agent)
        agent.start()
        agent.wait_until_ready()

    def leader(self):
        return wait_for("a leader", lambda: next(filter(Node.is_leader, self.nodes), None))

    def followers(self):
        leader = self.leader()
        return [node for node in self.nodes if node is not leader]

    def synodctl(self, *arguments, timeout=TIMEOUT_SECONDS):
        """Runs synodctl against the balancer and returns the subprocess.CompletedProcess."""
        command = [self.programs / "synodctl", f"--endpoints={self.balancer.client_address}"]
        return subprocess.run([*command, *arguments], capture_output=True, text=True,
                              timeout=timeout, check=False)
