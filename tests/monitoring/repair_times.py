#!/usr/bin/env -S python3 -B
"""Measures the scrubber's CPU use and the time to repair each kind of damage in a large store."""
import argparse
import base64
import os
import pathlib
import statistics
import subprocess
import time

from launch.cluster import Cluster, encode
from launch.process import wait_for

VALUE_BYTES = 4096
MAX_WAIT_SECONDS = 1800


def cpu_seconds(node):
    fields = pathlib.Path(f"/proc/{node.pid}/stat").read_text().split()
    return (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")


def restart(node, scrub_interval):
    node.flags.append(f"--scrub-interval={scrub_interval}")
    node.restart()
    node.wait_until_ready()


def measure_scrubber(node, idle_node):
    """Subtracts the CPU time of a follower without a scrubber."""
    restart(node, "5s")  # The interval does not affect the pace within a pass.
    wait_for("the scrubber", lambda: node.metrics()["synod_scrubbed_bytes_total"].sum())
    start, start_cpu = time.monotonic(), cpu_seconds(node) - cpu_seconds(idle_node)
    while not sum(each.metrics()["synod_scrub_passes_total"].sum() for each in (node, idle_node)):
        time.sleep(2)
    elapsed = time.monotonic() - start
    share = (cpu_seconds(node) - cpu_seconds(idle_node) - start_cpu) / elapsed
    print(f"scrubber: {elapsed:.0f} s per pass, {share:.2%} of a core")
    restart(node, "0")


def largest_file(node, pattern):
    paths = [*node.data_dir.glob(f"state/{pattern}"), *node.data_dir.glob(f"state-2/{pattern}")]
    return max(paths, key=lambda path: path.stat().st_size)


def overwrite(path, offset, size):
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(os.urandom(size))


def time_value_repair(node, key):
    """Returns the duration of the get that finds the damage."""
    keys = {"key": key, "serializable": True}
    value = node.call("kv/range", keys)["kvs"][0]["value"]
    restart(node, "0")  # Empties the caches.
    for path in node.data_dir.glob("state/values-*"):
        if (offset := path.read_bytes().find(base64.b64decode(value))) >= 0:
            overwrite(path, offset, 8)
    start = time.monotonic()
    assert node.call("kv/range", keys)["kvs"][0]["value"] == value
    elapsed = time.monotonic() - start
    assert node.metrics()["synod_repairs_total"].sum() == 1
    return elapsed


def time_rebuild(node, pattern):
    """Destroys most of a file. Returns the time from its first read until the node is intact."""
    restart(node, "0")
    path = largest_file(node, pattern)
    overwrite(path, 0, path.stat().st_size * 3 // 4)
    start = time.monotonic()

    def is_intact():
        if not node.is_running():
            node.start()
        return node.call("maintenance/hashkv", {}) and node.get("/health")

    wait_for("the repair", is_intact, MAX_WAIT_SECONDS)
    return time.monotonic() - start


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="bin directory")
    parser.add_argument("--megabytes", type=int, default=1000)
    options = parser.parse_args()
    with Cluster(options.programs) as cluster:
        for node in cluster.nodes:
            node.flags += ["--scrub-interval=0", "--max-log-bytes=256MiB"]
        cluster.start()
        subprocess.run(
            [options.programs / "synod-bench", f"--endpoints={cluster.balancer.client_address}",
             "--operation=get", f"--keys={options.megabytes * 10**6 // VALUE_BYTES}",
             f"--value-bytes={VALUE_BYTES}", "--warmup=0", "--duration=1s"],
            stdout=subprocess.DEVNULL, check=True)
        for index in range(3):
            cluster.balancer.put(f"probe{index}", os.urandom(VALUE_BYTES // 2).hex())
        first, second = cluster.followers()
        first.call("maintenance/defragment", {})  # Flushes the state.
        measure_scrubber(first, second)
        times = [1000 * time_value_repair(first, encode(f"probe{index}")) for index in range(3)]
        print(f"one value: median {statistics.median(times):.1f} ms, maximum {max(times):.1f} ms")
        print(f"a destroyed table: {time_rebuild(first, '*.sst'):.1f} s")
        print(f"a destroyed value file: {time_rebuild(second, 'values-*'):.1f} s")
        assert len({node.call("maintenance/hashkv", {})["hash"] for node in cluster.nodes}) == 1


if __name__ == "__main__":
    main()
