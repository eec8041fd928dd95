#!/usr/bin/env python3
"""Checks that an operator's mistake or bad luck gives an error instead of a wrong result.

    operator_mistakes_test.py BUILD_DIR [UNITTEST_ARGUMENT...]
"""
import datetime
import json
import os
import pathlib
import pty
import shlex
import subprocess
import sys
import unittest
from collections.abc import Mapping

from launch.cluster import Cluster, Node
from launch.process import ROOT, TIMEOUT_SECONDS, free_address, request, wait_for

BUILD = pathlib.Path(sys.argv.pop(1)).resolve()
PROGRAMS = pathlib.Path(os.environ.get("SYNOD_E2E_BIN_DIR", BUILD / "bin"))


class MistakeTestCase(unittest.TestCase):
    size = 1

    def setUp(self) -> None:
        self.cluster = self.enterContext(Cluster(PROGRAMS, size=self.size))
        self.directory = self.cluster.directory
        self.node = self.cluster.nodes[0]

    def command(self, line: str) -> list[str]:
        return [str(PROGRAMS / "synodctl"), *shlex.split(line)]

    def environment(self) -> dict[str, str]:
        return os.environ | {"SYNODCTL_ENDPOINTS": self.cluster.balancer.client_address}

    def attempt(self, line: str, variables: Mapping[str, str] | None = None) -> tuple[int, str]:
        """Returns the exit code and all output."""
        result = subprocess.run(
            self.command(line), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
            env=self.environment() | dict(variables or {}), cwd=self.directory,
            timeout=TIMEOUT_SECONDS, check=False)
        return result.returncode, result.stdout

    def ctl(self, line: str, code: int = 0, variables: Mapping[str, str] | None = None) -> str:
        actual, output = self.attempt(line, variables)
        self.assertEqual(actual, code, output)
        return output


class OneMemberTest(MistakeTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.cluster.start()

    def test_misspelled_variable_is_an_error(self) -> None:
        self.ctl("put k value")
        self.assertIn("unknown environment variable SYNODCTL_ENDPOINT; did you mean "
                      "SYNODCTL_ENDPOINTS?", self.ctl("del k", 128, {"SYNODCTL_ENDPOINT": "other"}))
        self.assertIn("SYNODCTL_SHARD", self.ctl("defrag", 128, {"SYNODCTL_SHARD": "s1"}))
        # Kubernetes sets the second variable for a Service named synodctl.
        harmless = {"ETCDCTL_API": "3", "SYNODCTL_SERVICE_HOST": "127.0.0.1"}
        self.assertEqual(self.ctl("get k", variables=harmless), "k\nvalue\n")

    def test_variable_that_fails_to_set_the_endpoints_is_an_error(self) -> None:
        # `version` connects to nothing, in case the default endpoint is in use on this machine.
        for name, value in ("SYNODCTL_ENDPOINTS", ""), ("ETCDCTL_ENDPOINT", "127.0.0.1:1"):
            result = subprocess.run(self.command("version"), env={name: value}, text=True,
                                    capture_output=True, timeout=TIMEOUT_SECONDS, check=False)
            self.assertEqual(result.returncode, 128, name)
            self.assertIn(name, result.stderr)

    def test_snapshot_without_its_checksum_is_rejected(self) -> None:
        self.ctl("put /k value-to-flip")
        self.ctl("snapshot save whole.db")
        self.ctl("del /k")
        data = (self.directory / "whole.db").read_bytes()[:-32]
        (self.directory / "cut.db").write_bytes(data.replace(b"value-to-flip", b"walue-to-flip"))
        for line in ("snapshot status cut.db", "snapshot restore cut.db --data-dir=restored",
                     "undo / --from=cut.db --apply"):
            self.assertIn("no SHA-256 trailer", self.ctl(line, 3))
        self.assertEqual(self.ctl("get /k"), "")
        self.ctl("snapshot status cut.db --skip-hash-check")

    def test_undo_to_time_keeps_key_that_may_be_older(self) -> None:
        def time_of(key: str) -> int:
            return wait_for("the time", lambda: json.loads(
                self.ctl(f"history {key} -w json"))["versions"][0].get("time_ms"))

        self.ctl("put /first value")
        time_of("/first")
        self.ctl("put /just-before value")
        time = datetime.datetime.fromtimestamp((time_of("/just-before") - 1) / 1000, datetime.UTC)
        self.ctl("put /mistake value")
        output = self.ctl(f"undo / --to-time={time.isoformat()} --save-plan=plan --apply", 3)
        self.assertIn("Nothing was changed", output)
        self.assertEqual(self.ctl("get / --prefix").count("value"), 3)

        self.ctl("undo --plan=plan --apply")
        self.assertEqual(self.ctl("get / --prefix"), "/first\nvalue\n")

    def test_undo_after_compaction_restores_keys_only_on_request(self) -> None:
        for line in ("put /k old", "del /k", "undo / --to-revision=2 --save-plan=plan",
                     "put /k new", "del /k", "put other value", "compaction 6"):
            self.ctl(line)
        self.assertIn("--allow-compacted", self.ctl("undo --plan=plan --apply", 5))
        self.assertEqual(self.ctl("get /k"), "")
        self.ctl("undo --plan=plan --apply --allow-compacted")
        self.assertEqual(self.ctl("get /k"), "/k\nold\n")

    def test_commands_quote_a_key_alike(self) -> None:
        quoted = r"$'/a\x1b[2J'"
        self.ctl("put '/a\x1b[2J' value")
        self.assertIn(quoted, self.ctl("du /"))
        self.assertIn(quoted, self.ctl("undo / --to-revision=1"))
        self.assertEqual(self.ctl("get / --prefix"), "/a\x1b[2J\nvalue\n")  # As etcdctl prints it.
        for line in "get / --prefix", "watch / --prefix --rev=1 -- false":
            screen, terminal = pty.openpty()
            subprocess.run(self.command(line), stdout=terminal, stderr=subprocess.DEVNULL,
                           env=self.environment(), timeout=TIMEOUT_SECONDS, check=False)
            with open(screen, "rb", buffering=0) as reader, open(terminal, "wb"):
                self.assertIn(quoted.encode(), next(text for text in reader if b"/a" in text))

    def test_node_does_not_start_empty_above_or_below_a_store(self) -> None:
        self.ctl("snapshot save backup.db")
        self.node.stop()
        for restored, configured in ("a", "a/data"), ("b/data", "b"):
            self.ctl(f"snapshot restore backup.db --data-dir={restored}")
            self.node.data_dir = self.directory / configured
            self.node.start()
            wait_for("the exit", lambda: not self.node.is_running())
            self.assertIn(f"set --data-dir={self.directory / restored};",
                          self.node.log_path.read_text())
            self.assertFalse((self.node.data_dir / "log").exists())

    def test_examples_name_the_data_directory_of_the_package(self) -> None:
        self.assertIn('"/var/lib/synod/data"', (ROOT / "deploy/config/node.json").read_text())
        self.assertNotRegex(self.ctl("help -w json"), r'/var/lib/synod[ "]')

    def test_balancer_in_front_of_one_member_serves_its_maintenance(self) -> None:
        self.assertIn("Finished defragmenting", self.ctl("defrag"))
        self.ctl("endpoint hashkv")

    def test_what_was_not_checked_is_not_healthy(self) -> None:
        shard = self.enterContext(Cluster(PROGRAMS, size=1)).nodes[0]
        shard.start()
        shard.wait_until_ready()
        self.ctl(f"shard add s1 --shard-endpoints={shard.client_address}")
        self.assertIn("only shard s1", self.ctl(f"doctor --endpoints={shard.client_address}", 5))
        self.assertIn("unusable", self.ctl(
            f"doctor --endpoints={self.node.client_address},{free_address()} --dial-timeout=1s", 5))

        self.ctl("user add root:secret")
        self.ctl("user grant-role root root")
        self.ctl("auth enable")
        shard.kill()
        self.assertIn("other shards not checked",
                      self.ctl(f"doctor --endpoints={self.node.client_address}", 5))


class ThreeMembersTest(MistakeTestCase):
    size = 3

    def setUp(self) -> None:
        super().setUp()
        self.cluster.start()

    def status_errors(self) -> list[str]:
        return list(self.cluster.balancer.call("maintenance/status", {}).get("errors", []))

    def test_maintenance_through_balancer_does_not_pass_for_all_members(self) -> None:
        wait_for("all members", lambda: not self.status_errors())
        for method in "defragment", "hash", "hashkv":
            status, body = request(
                f"http://{self.cluster.balancer.client_address}/v3/maintenance/{method}", b"{}")
            self.assertEqual(status, 400)
            for node in self.cluster.nodes:
                self.assertIn(node.client_address, body)
        self.assertEqual(self.ctl("defrag --cluster").count("Finished"), 3)

        follower = self.cluster.followers()[0]
        follower.kill()
        self.assertEqual(wait_for("the error", self.status_errors),
                         [f"synod: member {follower.name} is unreachable"])
        self.assertNotIn("errors", self.cluster.leader().call("maintenance/status", {}))

    def test_repeated_removal_finishes_before_it_reports(self) -> None:
        removed, other = self.cluster.followers()
        removed.kill()
        wait_for("the removal", lambda: self.attempt(f"member remove {removed.name}")[0] == 0)
        self.assertIn("removed from cluster", self.ctl(f"member remove {removed.name}"))
        self.assertIn('unknown member "n9"', self.ctl("member remove n9", 3))

        # Without a quorum, nothing shows that the member is no longer needed.
        other.kill()
        self.assertNotIn("unknown member",
                         self.ctl(f"member remove {removed.name} --command-timeout=1s", 2))

    def test_member_with_another_peer_url_is_reported(self) -> None:
        def finding() -> str:
            output = self.attempt("doctor")[1]
            return output if "peer URL of" in output else ""

        node: Node = self.cluster.followers()[0]
        node.peer_address = free_address()
        url = f"http://{node.peer_address}"
        node.flags.append(f"--initial-advertise-peer-urls={url}")
        node.restart()
        output = wait_for("the finding", finding)
        for text in f"peer URL of {node.name} changed", url, "synodctl member update":
            self.assertIn(text, output)
        self.assertIn("condition=peer_url_changed", node.log_path.read_text())

        self.ctl(f"member update {node.name} --peer-urls={url}")
        wait_for("its end", lambda: not finding())


if __name__ == "__main__":
    unittest.main()
