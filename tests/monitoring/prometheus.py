"""A real Prometheus that scrapes clusters and evaluates the shipped alert rules.

    with Prometheus([cluster_a, cluster_b]) as prometheus:
        prometheus.start()
        prometheus.query('etcd_server_has_leader{cluster="a"}')
        prometheus.firing("a")
"""
import json
import pathlib
import tempfile
import urllib.error
import urllib.parse

from launch.process import ROOT, Process, fetch, find_tool, free_address

ALERT_RULES = ROOT / "deploy/monitoring/alerts.yaml"


class Prometheus(Process):
    """Labels each target with the name of its cluster (`cluster`) and of its server (`instance`).

    Nothing runs before start(). Leaving the `with` block kills Prometheus and deletes its files.
    """

    def __init__(self, clusters, interval="1s", rules=ALERT_RULES):
        self._temporary = tempfile.TemporaryDirectory(prefix="synod-prometheus-")
        self._directory = pathlib.Path(self._temporary.name)
        super().__init__(find_tool("prometheus"), self._directory / "prometheus.log")
        self.address = free_address()
        nodes = [_target(cluster, node) for cluster in clusters for node in cluster.nodes]
        balancers = [_target(cluster, cluster.balancer) for cluster in clusters]
        agents = [_target(cluster, agent) for cluster in clusters for agent in cluster.agents]
        self.config = {
            "global": {"scrape_interval": interval, "evaluation_interval": interval},
            "rule_files": [str(rules)],
            "scrape_configs": [{"job_name": "synod-node", "static_configs": nodes},
                               {"job_name": "synod-balancer", "static_configs": balancers},
                               {"job_name": "synod-backup-agent", "static_configs": agents}]}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()
        self._temporary.cleanup()

    def add_balancer(self, cluster, balancer):
        """Must precede start()."""
        [job] = (job for job in self.config["scrape_configs"] if job["job_name"] == "synod-balancer")
        job["static_configs"].append(_target(cluster, balancer))

    def default_flags(self):
        return [f"--config.file={self._directory}/prometheus.yml",
                f"--storage.tsdb.path={self._directory}/data",
                f"--web.listen-address={self.address}",
                "--scrape.discovery-reload-interval=100ms"]  # The default delays scrapes by 5 s.

    def start(self):
        """Returns when Prometheus accepts queries, which may be before the first scrape."""
        (self._directory / "prometheus.yml").write_text(json.dumps(self.config))
        super().start()
        self.wait_for_url(f"http://{self.address}/-/ready")

    def query(self, expression):
        """Evaluates an instant vector. Returns pairs of labels and value."""
        result = self._api("query", query=expression)["result"]
        return [(series["metric"], float(series["value"][1])) for series in result]

    def rules(self):
        """Returns the loaded rules in the format of /api/v1/rules."""
        return [rule for group in self._api("rules")["groups"] for rule in group["rules"]]

    def alerts(self, cluster_name):
        """Returns a cluster's pending and firing alerts in the format of /api/v1/alerts."""
        return [alert for alert in self._api("alerts")["alerts"]
                if alert["labels"].get("cluster") == cluster_name]

    def firing(self, cluster_name):
        """Returns the set of names of a cluster's firing alerts."""
        return {alert["labels"]["alertname"] for alert in self.alerts(cluster_name)
                if alert["state"] == "firing"}

    def _api(self, path, **parameters):
        url = f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
        try:
            return json.loads(fetch(url))["data"]
        except urllib.error.HTTPError as error:
            raise AssertionError(f"{path} {parameters}: {error.read().decode()}") from error


def _target(cluster, server):
    return {"targets": [server.metrics_address],
            "labels": {"cluster": cluster.name, "instance": server.name}}
