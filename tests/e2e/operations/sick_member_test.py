#!/usr/bin/env python3
"""Tests that one sick member of three fails no call through the balancer, and returns by itself.

    sick_member_test.py PROGRAMS SLOW_DISK_LIBRARY [TEST ...]

Each member has a small file system of its own in memory, which requires root.
"""
import concurrent.futures
import contextlib
import itertools
import os
import pathlib
import resource
import shutil
import signal
import subprocess
import sys
import threading
import unittest
import urllib.error

from launch.cluster import Cluster, encode
from launch.process import request, wait_for

MIB = 1 << 20
VOLUME_BYTES = 512 * MIB
RESERVE_BYTES = 128 * MIB  # The default for that volume.
SKIPPED = 77
CALLS_PER_PHASE = 30


class Load:
    """Puts and gets new keys through the balancer. A failed call ends its thread."""

    def __init__(self, balancer):
        self.balancer = balancer
        self.acknowledged = []
        self._numbers = itertools.count()
        self._stop = threading.Event()
        self._pool = concurrent.futures.ThreadPoolExecutor()
        self._threads = [self._pool.submit(self._run) for _ in range(3)]

    def _run(self):
        while not self._stop.wait(0.02):
            key = f"key-{next(self._numbers)}"
            try:
                self.balancer.put(key, key)
                pair, = self.balancer.call("kv/range", {"key": encode(key)})["kvs"]
            except urllib.error.HTTPError as error:
                raise AssertionError(f"a call for {key} failed: {error.read()!r}") from None
            assert (pair["value"], pair["version"]) == (encode(key), "1"), pair
            self.acknowledged.append(key)

    def wait_for(self, description, condition):
        def check():
            for thread in self._threads:
                if thread.done():
                    thread.result()
            return condition()
        wait_for(description, check)

    def advance(self):
        target = len(self.acknowledged) + CALLS_PER_PHASE
        self.wait_for("more calls", lambda: len(self.acknowledged) >= target)

    def close(self):
        self._stop.set()
        self._pool.shutdown()
        for thread in self._threads:
            thread.result()


def fill(node, free_bytes):
    with open(node.data_dir / "filler", "wb") as file:
        os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(node.data_dir).free - free_bytes)


def is_ready(node):
    with contextlib.suppress(OSError):
        return node.get("/readyz") == "ok\n"
    return False


@contextlib.contextmanager
def full_disk(node):
    fill(node, 0)
    yield
    (node.data_dir / "filler").unlink()


@contextlib.contextmanager
def control_file(node, suffix, text):
    """See tests/e2e/support/slow_disk.cc."""
    path = pathlib.Path(node.environment["SLOW_DISK_FILE"] + suffix)
    path.write_text(text)
    yield
    path.unlink()


def read_only_disk(node):
    return control_file(node, ".fault", f"protect write {node.data_dir}/")


@contextlib.contextmanager
def no_descriptors(node):
    limits = resource.prlimit(node.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(node.pid, resource.RLIMIT_NOFILE, (3, limits[1]))
    yield
    resource.prlimit(node.pid, resource.RLIMIT_NOFILE, limits)


class SickMemberTest(unittest.TestCase):
    programs = None
    slow_disk = None

    def setUp(self):
        self.cluster = self.enterContext(Cluster(self.programs))
        for node in self.cluster.nodes:
            node.data_dir.mkdir()
            subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={VOLUME_BYTES},mode=700",
                            "small", node.data_dir], check=True)
            self.addCleanup(subprocess.run, ["umount", "--lazy", node.data_dir], check=True)
            self.addCleanup(node.kill)
            node.environment = {"LD_PRELOAD": self.slow_disk,
                                "SLOW_DISK_FILE": f"{node.data_dir}.control"}
        self.cluster.start()

    def alarms(self):
        return self.cluster.balancer.call("maintenance/alarm", {}).get("alarms", [])

    def check_caught_up(self, node, load):
        load.wait_for(f"the return of {node.name}", lambda: is_ready(node))
        count = len(load.acknowledged)
        response = node.call("kv/range", {"key": encode("key-"), "range_end": encode("key."),
                                          "count_only": True})
        self.assertGreaterEqual(int(response["count"]), count)

    def check_drops_out(self, fault, explanation):
        with contextlib.closing(Load(self.cluster.balancer)) as load:
            for is_leader in (False, True):
                node = self.cluster.leader() if is_leader else self.cluster.followers()[0]
                start = len(node.log_path.read_text())
                with fault(node):
                    load.wait_for("an explanation", lambda node=node, start=start:
                                  explanation in node.log_path.read_text()[start:])
                    load.wait_for("the balancer to notice", lambda node=node:
                                  f"{node.name} dropped out" in self.cluster.balancer.get("/state")
                                  or f"{node.name} down" in self.cluster.balancer.get("/state"))
                    load.advance()
                    self.assertEqual(self.alarms(), [])
                self.check_caught_up(node, load)
                load.wait_for("all members in rotation", lambda:
                              self.cluster.balancer.get("/readyz").startswith("ok: 3 "))

    def test_full_disk(self):
        self.check_drops_out(full_disk, "is below --disk-reserve-bytes")

    def test_read_only_disk(self):
        self.check_drops_out(read_only_disk, "Read-only file system; this member has dropped out")

    def test_no_descriptors(self):
        self.check_drops_out(no_descriptors, "no file descriptor is left")

    def test_slow_disk_only_moves_the_leadership(self):
        node = self.cluster.leader()
        with contextlib.closing(Load(self.cluster.balancer)) as load:
            with control_file(node, "", "500"):
                load.wait_for("a transfer", lambda: not node.is_leader())
                load.advance()  # It is now a slow follower.
            self.check_caught_up(node, load)
        self.assertNotIn("dropping out", node.log_path.read_text())

    def test_member_returns_with_alarm_only_while_the_quorum_needs_it(self):
        full, other = self.cluster.followers()
        fill(full, RESERVE_BYTES - MIB)
        wait_for("the member to drop out", lambda: "dropping out" in full.log_path.read_text())
        self.assertEqual(request(f"{full.metrics_url}/health")[0], 503)
        self.cluster.balancer.put("key", "value")
        errors = [f"synod: member {full.name} has dropped out"]
        wait_for("an error in the status", lambda: self.cluster.balancer.call(
            "maintenance/status", {}).get("errors") == errors)
        result = self.cluster.synodctl("paxos", "status")
        self.assertEqual(result.returncode, 2)
        self.assertIn(f"{full.name} has dropped out", result.stderr)

        other.kill()
        wait_for("the alarm", lambda: "NOSPACE" in request(f"{full.metrics_url}/health")[1])
        self.check_serves_all_but_puts()

        other.start()
        wait_for("the end of the alarm", lambda: not self.alarms())
        self.cluster.balancer.put("key", "value")

    def test_stopping_member_waits_for_one_that_has_dropped_out(self):
        full, other = self.cluster.followers()
        other.flags.append("--quorum-stop-timeout=10m")
        other.restart()
        other.wait_until_ready()
        with full_disk(full):
            wait_for("the member to drop out", lambda: "dropping out" in full.log_path.read_text())
            other.send_signal(signal.SIGTERM)
            wait_for("a delay", lambda: "delaying the shutdown" in other.log_path.read_text())
            self.cluster.balancer.put("key", "value")
        wait_for("the shutdown", lambda: not other.is_running())
        self.cluster.balancer.put("key", "value")

    def test_equal_disks_raise_alarm(self):
        self.cluster.balancer.put("key", "value")
        for node in self.cluster.nodes:
            fill(node, RESERVE_BYTES + 24 * MIB)
        with self.assertRaises(urllib.error.HTTPError) as failure:
            for number in range(VOLUME_BYTES // MIB):
                self.cluster.balancer.put(f"large-{number}", os.urandom(MIB))
        self.assertIn(b"database space exceeded", failure.exception.read())
        self.check_serves_all_but_puts()
        for node in self.cluster.nodes:
            self.assertNotIn("dropping out", node.log_path.read_text())

    def check_serves_all_but_puts(self):
        balancer = self.cluster.balancer
        with self.assertRaises(urllib.error.HTTPError) as failure:
            balancer.put("key", "other")
        self.assertIn(b"database space exceeded", failure.exception.read())
        pair, = balancer.call("kv/range", {"key": encode("key")})["kvs"]
        self.assertEqual(pair["value"], encode("value"))
        deletion = balancer.call("kv/deleterange", {"key": encode("key")})
        self.assertEqual(deletion["deleted"], "1")
        balancer.call("kv/compaction", {"revision": deletion["header"]["revision"]})


def main():
    SickMemberTest.programs, SickMemberTest.slow_disk = sys.argv[1:3]
    try:
        os.unshare(os.CLONE_NEWNS)
    except PermissionError:
        print("skipped: mounting a file system requires root")
        sys.exit(SKIPPED)
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]], verbosity=2)


if __name__ == "__main__":
    main()
