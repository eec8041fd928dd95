#!/usr/bin/env -S python3 -B
"""Checks the metrics of the programs, and deploy/monitoring against a real Prometheus.

    monitoring_test.py PROGRAM_DIRECTORY [UNITTEST_ARGUMENT...]
"""
import json
import math
import os
import re
import subprocess
import sys
import time
import unittest
import urllib.error

import metrics_page
from launch.cluster import encode
from launch.process import ROOT, TIMEOUT_SECONDS, find_tool, open_url, wait_for
from prometheus import ALERT_RULES, Prometheus

_DASHBOARD = json.loads((ROOT / "deploy/monitoring/dashboard.json").read_text())
_GRPC_LABELS = ["grpc_method", "grpc_service", "grpc_type"]

# Everything that the alerts and dashboards in contrib/mixin of etcd-io/etcd read.
_ETCD_MIXIN_METRICS = {
    "etcd_disk_backend_commit_duration_seconds": ("histogram", []),
    "etcd_disk_wal_fsync_duration_seconds": ("histogram", []),
    "etcd_mvcc_db_total_size_in_bytes": ("gauge", []),
    "etcd_mvcc_db_total_size_in_use_in_bytes": ("gauge", []),
    "etcd_network_client_grpc_received_bytes_total": ("counter", []),
    "etcd_network_client_grpc_sent_bytes_total": ("counter", []),
    "etcd_network_peer_received_bytes_total": ("counter", ["From"]),
    "etcd_network_peer_round_trip_time_seconds": ("histogram", ["To"]),
    "etcd_network_peer_sent_bytes_total": ("counter", ["To"]),
    "etcd_network_peer_sent_failures_total": ("counter", ["To"]),
    "etcd_server_has_leader": ("gauge", []),
    "etcd_server_leader_changes_seen_total": ("counter", []),
    "etcd_server_proposals_applied_total": ("counter", []),
    "etcd_server_proposals_committed_total": ("counter", []),
    "etcd_server_proposals_failed_total": ("counter", []),
    "etcd_server_proposals_pending": ("gauge", []),
    "etcd_server_quota_backend_bytes": ("gauge", []),
    "grpc_server_handled_total": ("counter", ["grpc_code", *_GRPC_LABELS]),
    "grpc_server_handling_seconds": ("histogram", _GRPC_LABELS),
    "grpc_server_started_total": ("counter", _GRPC_LABELS),
    "process_resident_memory_bytes": ("gauge", []),
}


def _promtool(*arguments, stdin=""):
    result = subprocess.run([find_tool("promtool"), *arguments], input=stdin, capture_output=True,
                            text=True, timeout=10 * TIMEOUT_SECONDS, check=False)
    if result.returncode != 0:
        raise AssertionError(result.stdout + result.stderr)


def _member_id(node):
    return f"{int(node.call('maintenance/status', {})['header']['member_id']):x}"


def _increase(server, name, **labels):
    """Returns a function that reports by how much a counter has increased since this call."""
    initial = server.metrics()[name].sum(**labels)
    return lambda: server.metrics()[name].sum(**labels) - initial


class RuleFilesTest(unittest.TestCase):
    def test_example_configuration_and_rules_are_valid(self):
        _promtool("check", "config", "--lint-fatal", ROOT / "deploy/monitoring/prometheus.yml")

    def test_rule_tests_pass_and_cover_every_alert(self):
        tests = ROOT / "tests/monitoring/alerts_test.yaml"
        _promtool("test", "rules", tests)
        self.assertEqual(set(re.findall(r"alert: (\w+)", ALERT_RULES.read_text())),
                         set(re.findall(r'alertname="(\w+)"', tests.read_text())))

    def test_every_alert_links_to_a_runbook(self):
        headings = re.findall(r"(?m)^#+ (.*)", (ROOT / "docs/operating/runbooks.md").read_text())
        anchors = [heading.lower().replace(" ", "-") for heading in headings]
        for rule in ALERT_RULES.read_text().split("- alert: ")[1:]:
            with self.subTest(rule.split()[0]):
                self.assertIn(re.search(r"runbook_url: \S+/runbooks\.md#(\S+)", rule)[1], anchors)


class RunningClusterTest(unittest.TestCase):
    programs = None
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        cls.start_time = time.time()
        cls.cluster, cls.generic = cls.enterClassContext(metrics_page.sample_cluster(cls.programs))
        cls.node = cls.cluster.nodes[0]
        cls.prometheus = cls.enterClassContext(Prometheus([cls.cluster]))
        cls.prometheus.add_balancer(cls.cluster, cls.generic)
        cls.prometheus.start()

    def assert_queries_return_data(self, queries):
        def has_data(query):
            return any(math.isfinite(value) for _, value in self.prometheus.query(query))

        def write_and_retry(query):
            self.cluster.balancer.put("key", "value")  # Rates and quantiles need traffic.
            self.call_service("put", "key", "value")
            return has_data(query)

        self.assertTrue(queries)
        for query in queries:
            wait_for(f"data from {query}", lambda: has_data(query) or write_and_retry(query))

    def call_service(self, *arguments):
        """To the generic balancer, the nodes are a service like any other."""
        subprocess.run([self.cluster.programs / "synodctl", *arguments,
                        f"--endpoints={self.generic.client_address}"],
                       capture_output=True, timeout=TIMEOUT_SECONDS, check=False)

    def dashboard_query(self, query):
        return (query.replace("$cluster", self.cluster.name).replace("$__rate_interval", "1m")
                .replace("$pool", ".*"))

    def test_metrics_pass_promtool(self):
        for server in (self.node, self.cluster.balancer, self.generic, *self.cluster.agents):
            with self.subTest(server.name):
                _promtool("check", "metrics", stdin=server.get("/metrics"))

    def test_metrics_page_is_current(self):
        self.assertEqual(
            (ROOT / "docs/reference/metrics.md").read_text(),
            metrics_page.render(self.cluster, self.generic),
            "run: tests/monitoring/metrics_page.py build/release/bin > docs/reference/metrics.md")

    def test_node_exports_what_etcd_mixin_reads(self):
        exported = {name: (family.type, family.label_names())
                    for name, family in self.node.metrics().items() if name in _ETCD_MIXIN_METRICS}
        self.assertEqual(exported, _ETCD_MIXIN_METRICS)

    def test_database_without_quota_is_not_full(self):
        self.assertEqual(self.node.metrics()["etcd_server_quota_backend_bytes"].sum(), math.inf)

    def test_process_start_time_is_accurate_and_stable(self):
        first, second = (self.node.metrics()["process_start_time_seconds"].sum() for _ in range(2))
        self.assertEqual(first, second)
        self.assertTrue(self.start_time - 1 < first < time.time(), first)

    def test_calls_are_counted_by_status(self):
        labels = {"grpc_service": "etcdserverpb.KV", "grpc_method": "Put", "grpc_type": "unary"}
        counters = [_increase(self.node, "grpc_server_started_total", **labels),
                    _increase(self.node, "grpc_server_handling_seconds", **labels),
                    *(_increase(self.node, "grpc_server_handled_total", grpc_code=code, **labels)
                      for code in ("OK", "InvalidArgument"))]
        self.node.put("key", "value")
        self.assertRaises(urllib.error.HTTPError, self.node.put, "", "value")
        self.assertEqual([counter() for counter in counters], [2, 2, 1, 1])

    def test_stream_is_handled_when_client_disconnects(self):
        labels = {"grpc_service": "etcdserverpb.Watch", "grpc_type": "bidi_stream"}
        started = _increase(self.node, "grpc_server_started_total", **labels)
        handled = _increase(self.node, "grpc_server_handled_total", **labels)
        canceled = _increase(self.node, "grpc_server_handled_total", grpc_code="Canceled", **labels)
        request = json.dumps({"create_request": {"key": encode("key")}})
        with open_url(f"http://{self.node.client_address}/v3/watch", request) as stream:
            stream.readline()
            self.assertEqual((started(), handled()), (1, 0))
        wait_for("the stream to end", handled)
        self.assertEqual((handled(), canceled()), (1, 1))

    def test_traffic_is_counted_in_each_direction(self):
        size = 1_000_000
        leader, follower = self.cluster.leader(), self.cluster.followers()[0]
        counters = [
            _increase(leader, "etcd_network_client_grpc_received_bytes_total"),
            _increase(leader, "etcd_network_peer_sent_bytes_total", To=_member_id(follower)),
            _increase(follower, "etcd_network_peer_received_bytes_total", From=_member_id(leader)),
            _increase(follower, "etcd_network_client_grpc_sent_bytes_total")]
        leader.put("large", os.urandom(size))
        follower.call("kv/range", {"key": encode("large")})
        for counter in counters:
            self.assertGreater(counter(), size)

    def test_unreachable_peer_causes_send_failures(self):
        follower = self.cluster.followers()[-1]
        failures = _increase(self.cluster.leader(), "etcd_network_peer_sent_failures_total",
                             To=_member_id(follower))
        self.addCleanup(follower.wait_until_ready)
        self.addCleanup(follower.start)
        follower.kill()
        wait_for("repeated send failures", lambda: failures() >= 3)

    def test_every_dashboard_query_returns_data(self):
        queries = [target["expr"] for panel in _DASHBOARD["panels"]
                   for target in panel.get("targets", [])]
        queries += [re.fullmatch(r"\w+\((.*?)(, cluster)?\)", variable["query"])[1]
                    for variable in _DASHBOARD["templating"]["list"] if variable["type"] == "query"]
        self.assert_queries_return_data([self.dashboard_query(query) for query in queries])

    def test_dashboard_keeps_services_and_store_apart(self):
        def labels_in(title, label):
            [panel] = (panel for panel in _DASHBOARD["panels"] if panel["title"] == title)
            series = self.prometheus.query(self.dashboard_query(panel["targets"][0]["expr"]))
            return {labels[label] for labels, value in series if value > 0}

        def call_both():
            self.call_service("lease", "revoke", "1")
            self.call_service("member", "list")
            self.cluster.synodctl("compaction", "999999999")
            return ("NOT_FOUND" in labels_in("Calls by status", "code")
                    and "OUT_OF_RANGE" in labels_in("Store calls by status", "code")
                    and any("MemberList" in name for name in labels_in("Calls by method", "method")))
        wait_for("both kinds of calls", call_both)
        self.assertNotIn("OUT_OF_RANGE", labels_in("Calls by status", "code"))
        self.assertNotIn("NOT_FOUND", labels_in("Store calls by status", "code"))
        self.assertEqual(labels_in("Calls by pool", "pool"), {"default"})

    def test_alerts_read_existing_metrics_and_cover_every_condition(self):
        rules = "\n".join(rule["query"] for rule in self.prometheus.rules())
        self.assert_queries_return_data(set(re.findall(r"([a-z_]+)\{", rules)))
        exported = {labels["condition"] for labels, _
                    in self.node.metrics()["synod_condition_duration_seconds"].samples}
        # The certificate alert reads a metric that balancers also export. The alert for limits
        # reads a metric that names the limit. A standby needs no response.
        self.assertEqual(set(re.findall(r'condition="(\w+)"', rules)),
                         exported - {"certificate_expiring", "limit_reached", "standby"})


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    RunningClusterTest.programs = sys.argv.pop(1)
    unittest.main()
