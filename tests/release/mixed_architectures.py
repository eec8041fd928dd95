#!/usr/bin/env -S python3 -B
"""Checks that members of two architectures agree on the protocol, the files and the state.

    mixed_architectures.py NATIVE_PROGRAMS FOREIGN_PROGRAMS
"""
import json
import pathlib
import random
import subprocess
import sys

from launch.cluster import Cluster, encode
from launch.process import wait_for

ALL_KEYS = {"key": encode(b"\0"), "range_end": encode(b"\0")}


def write_keys(cluster, expected):
    """Uses all byte values, because the sign of char differs between architectures."""
    lease = cluster.balancer.call("lease/grant", {"TTL": 3600})["ID"]
    for i in range(256):
        key = bytes([i]) + random.randbytes(i % 3)
        expected[key] = random.randbytes(random.choice([1, 100, 5000]))
        cluster.balancer.call("kv/put", {"key": encode(key), "value": encode(expected[key]),
                                         "lease": lease if i % 2 else 0})
    first, end = b"\x7c", b"\x84"
    cluster.balancer.call("kv/deleterange", {"key": encode(first), "range_end": encode(end)})
    for key in [key for key in expected if first <= key < end]:
        del expected[key]


def check_members(cluster, expected):
    pairs = [(encode(key), encode(value)) for key, value in sorted(expected.items())]
    hashes = set()
    for node in cluster.nodes:
        node.wait_until_ready()
        response = node.call("kv/range", ALL_KEYS)
        assert [(pair["key"], pair["value"]) for pair in response["kvs"]] == pairs, node.name
        revision = response["header"]["revision"]
        hashes.add((revision, node.call("maintenance/hashkv", {"revision": revision})["hash"]))
        assert not node.call("maintenance/alarm", {}).get("alarms"), node.name
    assert len(hashes) == 1, hashes
    print(f"all members have the revision and hash {hashes.pop()}")


def check_snapshot(cluster, directories):
    path = cluster.directory / "snapshot.db"
    cluster.synodctl("snapshot", "save", path).check_returncode()
    first, second = (
        json.loads(subprocess.check_output(
            [directory / "synodctl", "snapshot", "status", "-wjson", path], timeout=60))
        for directory in directories)
    assert first == second, (first, second)


def main():
    native, foreign = (pathlib.Path(argument).resolve() for argument in sys.argv[1:])
    other_program = {native / "synod-node": foreign / "synod-node",
                     foreign / "synod-node": native / "synod-node"}
    with Cluster(foreign) as cluster:
        cluster.nodes[1].program = native / "synod-node"
        for node in cluster.nodes:
            node.flags.append("--corrupt-check-time=1s")
        cluster.start()
        expected = {}
        # Kills a leader of each architecture. The other architecture then opens its directory.
        for leader in cluster.nodes[:2]:
            wait_for("a leadership transfer",
                     lambda: cluster.synodctl("move-leader", leader.name).returncode == 0)
            write_keys(cluster, expected)
            assert leader.is_leader()
            leader.kill()
            write_keys(cluster, expected)
            leader.program = other_program[leader.program]
            leader.start()
            check_members(cluster, expected)
        check_snapshot(cluster, [native, foreign])
    print("passed")


if __name__ == "__main__":
    main()
