#!/usr/bin/env -S python3 -B
"""Measures sharded clusters on this machine. docs/internals/sharding-protocol.md has results.

  scaling    puts per second with 1, 2 and 4 shards and equal CPU limits (needs root for cgroups)
  alternate  the latency of one client that uses one shard, and of one that uses two
  overhead   the CPU time that the root spends on each additional shard
  move       the duration, memory use and write latency of a large move under load

For the package grpcio, run `deploy/packages.sh test` and `source deploy/environment.sh` first.
"""
import argparse
import contextlib
import json
import os
import pathlib
import statistics
import subprocess
import sys
import time

import grpc
from launch.cluster import Cluster
from launch.process import ROOT, wait_for

KEY_DIGITS = 10  # As in the keys of synod-bench.
KEYS_PER_RANGE = 10_000
CPU_PERIOD_US = 100_000


def cpu_seconds(process):
    """Returns the CPU time of the threads that are still running."""
    tasks = pathlib.Path(f"/proc/{process.pid}/task").glob("*/schedstat")
    return sum(int(path.read_text().split()[0]) for path in tasks) / 1e9


def peak_megabytes(process):
    status = pathlib.Path(f"/proc/{process.pid}/status").read_text()
    return int(status.split("VmHWM:")[1].split()[0]) * 1024 / 1e6


def summarize(values, digits=0):
    low, median, high = min(values), statistics.median(values), max(values)
    return f"{median:.{digits}f} ({low:.{digits}f} to {high:.{digits}f})"


class Shards(contextlib.ExitStack):
    """A root with a balancer, and the shards that add() starts."""

    def __init__(self, programs, balancer_flags=()):
        super().__init__()
        self.programs = programs
        self.balancer_flags = balancer_flags
        self.clusters = []

    @property
    def balancer(self):
        return self.clusters[0].balancer

    def add(self, size=3):
        name = f"s{len(self.clusters)}" if self.clusters else "root"
        cluster = self.enter_context(Cluster(self.programs, name, size))
        self.clusters.append(cluster)
        for node in cluster.nodes:
            node.flags.append("--quota-backend-bytes=16GiB")
        if name == "root":
            cluster.balancer.flags.extend(self.balancer_flags)
            return cluster.start()
        for node in cluster.nodes:
            node.start()
        for node in cluster.nodes:
            node.wait_until_ready()
        self.synodctl("shard", "add", name, f"--shard-endpoints={cluster.nodes[0].client_address}")

    def add_with_range(self, size=3):
        """Adds a shard that owns the next KEYS_PER_RANGE keys of synod-bench."""
        first_key = f"bench/{len(self.clusters) * KEYS_PER_RANGE:0{KEY_DIGITS}}"
        self.add(size)
        if len(self.clusters) > 1:
            self.move(first_key[:-len(str(KEYS_PER_RANGE - 1))], self.clusters[-1].name)

    def move(self, prefix, destination):
        self.synodctl("shard", "move", prefix, f"--to={destination}", "--observe=0s")

    def synodctl(self, *arguments):
        command = [self.programs / "synodctl", f"--endpoints={self.balancer.client_address}"]
        result = subprocess.run([*command, *arguments], capture_output=True, text=True,
                                timeout=1800, check=False)
        if result.returncode != 0:
            raise RuntimeError(result.stderr)

    def start_load(self, *flags):
        command = [self.programs / "synod-bench", f"--endpoints={self.balancer.client_address}"]
        load = subprocess.Popen([*command, "--write-out=json", *flags], stdout=subprocess.PIPE)
        self.callback(load.kill)
        return load

    def limit_cpu(self, share):
        """Puts each node into its own cgroup."""
        is_unified = os.path.exists("/sys/fs/cgroup/cgroup.controllers")
        parent = pathlib.Path("/sys/fs/cgroup" if is_unified else "/sys/fs/cgroup/cpu")
        for node in (node for cluster in self.clusters for node in cluster.nodes):
            group = parent / f"synod-bench-{node.pid}"
            group.mkdir()
            self.callback(group.rmdir)
            self.callback(node.kill)
            quota = group / ("cpu.max" if is_unified else "cpu.cfs_quota_us")
            quota.write_text(str(int(share * CPU_PERIOD_US)))
            (group / "cgroup.procs").write_text(str(node.pid))


def result_of(load):
    result = json.loads(load.communicate(timeout=1800)[0].splitlines()[-1])
    if result["failures"]:
        raise RuntimeError(f"calls failed: {result['failures']}")
    return result


def cpu_shares(processes, seconds):
    before = [cpu_seconds(process) for process in processes]
    time.sleep(seconds)
    return [(cpu_seconds(process) - start) / seconds for process, start in zip(processes, before)]


def measure_scaling(options):
    counts = (1, 2, 4)
    rates = {count: [] for count in counts}
    flags = ["--align-writes=false"] if options.unaligned else []
    for count in counts * options.rounds:
        with Shards(options.programs, flags) as shards:
            for _ in range(count):
                shards.add_with_range()
            shards.limit_cpu(options.cpu_share)
            # One client per range, so that every shard has the same number of calls in flight.
            loads = [shards.start_load(f"--first-key={i * KEYS_PER_RANGE}",
                                       f"--keys={KEYS_PER_RANGE}", "--value-bytes=1KiB",
                                       "--fill=false", f"--duration={options.seconds}s")
                     for i in range(count)]
            balancer, *clients = cpu_shares([shards.balancer, *loads], options.seconds)
            rates[count].append(sum(result_of(load)["calls_per_second"] for load in loads))
            print(f"{count} shards: {rates[count][-1]:.0f} puts/s; clients {sum(clients):.0%} and "
                  f"balancer {balancer:.0%} of a core")
    for count in counts:
        ratios = [rate / base for rate, base in zip(rates[count], rates[1])]
        print(f"{count} shards: {summarize(rates[count])} puts/s, ratio {summarize(ratios, 2)}")
    if options.svg:
        base = statistics.median(rates[1])
        plot = {"title": f"Puts of 1 KiB with {options.cpu_share:.0%} of a core per node",
                "x": {"title": "shards of three nodes", "ticks": counts},
                "y": {"title": "puts per second"},
                "series": [
                    {"name": "measured",
                     "points": [[count, statistics.median(rates[count])] for count in counts]},
                    {"name": "linear", "points": [[count, count * base] for count in counts]}]}
        options.svg.write_text(subprocess.check_output(
            [options.programs / "bench-plot"], input=json.dumps(plot), text=True))


def measure_alternation(options):
    """Repeats a put in s1 and a second call on one connection, and times the second call."""
    with Shards(options.programs) as shards:
        shards.add()
        shards.add()
        shards.move("a", "s1")
        channel = shards.enter_context(grpc.insecure_channel(shards.balancer.client_address))
        methods = {name: channel.unary_unary(f"/etcdserverpb.KV/{name}")
                   for name in ("Put", "Range")}

        def call(method, key):
            start = time.perf_counter()
            methods[method](bytes([0x0a, len(key)]) + key, timeout=30)  # The key is field 1.
            return (time.perf_counter() - start) * 1000

        cases = {"put in s1": ("Put", b"a"), "put in the root": ("Put", b"b"),
                 "get in s1": ("Range", b"a"), "get in the root": ("Range", b"b"),
                 "empty get in s1": ("Range", b"ax"), "empty get in the root": ("Range", b"bx")}
        medians = {name: [] for name in cases}
        for name in [*cases] * options.rounds:
            latencies = []
            for _ in range(500):
                call("Put", b"a")
                latencies.append(call(*cases[name]))
            medians[name].append(statistics.median(latencies))
        for name, values in medians.items():
            print(f"{name}: {summarize(values, 2)} ms")


def measure_overhead(options):
    """Writes only to s1, so that the root has to raise the revisions of all other shards."""
    with Shards(options.programs) as shards:
        shards.add()
        for count in (1, 2, 4, 8, 16):
            while len(shards.clusters) < count:
                shards.add_with_range(size=1)
            if count == 2:
                shards.start_load(f"--first-key={KEYS_PER_RANGE}", "--keys=10", "--rate=100",
                                  "--duration=1h")
            root = shards.clusters[0]
            processes = [root.leader(), root.followers()[0], shards.balancer]
            leader, follower, balancer = cpu_shares(processes, options.seconds)
            print(f"{count} shards: root leader {leader:.1%}, root follower {follower:.1%}, "
                  f"balancer {balancer:.1%} of a core")


def measure_move(options):
    data = [f"--keys={options.megabytes * 1_000_000 // options.value_bytes}",
            f"--value-bytes={options.value_bytes}"]
    with Shards(options.programs) as shards:
        shards.add()
        shards.add()
        result_of(shards.start_load(*data, "--warmup=0s", "--duration=1s"))
        load = shards.start_load(*data, "--fill=false", "--operation=mixed", "--read-percent=50",
                                 f"--rate={options.rate}", "--warmup=0s", "--duration=1h",
                                 "--report-interval=5s")
        load.stdout.readline()
        start = time.monotonic()
        shards.move("bench", "s1")
        duration = time.monotonic() - start
        intervals = [json.loads(load.stdout.readline()) for _ in range(int(duration / 5) + 2)]
        print(f"moved {options.megabytes} MB in {duration:.0f} s; "
              f"{sum(each['failed_calls'] for each in intervals)} calls failed")
        for field in ("calls_per_second", "p99_ms", "max_ms"):
            print(f"{field}: {summarize([each[field] for each in intervals])}")

        start = time.monotonic()
        shards.synodctl("compaction", shards.balancer.put("bench", "")["header"]["revision"])
        source = shards.clusters[0].nodes[0]
        wait_for("the purge", timeout=600, condition=lambda: int(
            source.call("maintenance/status", {})["dbSize"]) < options.megabytes * 250_000)
        print(f"the source shrank to a quarter of the range in {time.monotonic() - start:.0f} s")
        for cluster in shards.clusters:
            peak = max(map(peak_megabytes, cluster.nodes))
            print(f"peak memory of {cluster.name}: {peak:.0f} MB")
        print(f"peak memory of the balancer: {peak_megabytes(shards.balancer):.0f} MB")


def main():
    experiments = {"scaling": measure_scaling, "alternate": measure_alternation,
                   "overhead": measure_overhead, "move": measure_move}
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("experiment", choices=experiments)
    parser.add_argument("--programs", type=pathlib.Path, default=ROOT / "build/release/bin")
    parser.add_argument("--seconds", type=int, default=10, help="duration of one measurement")
    parser.add_argument("--rounds", type=int, default=5, help="scaling, alternate: runs per case")
    parser.add_argument("--cpu-share", type=float, default=0.08, help="scaling: cores per node")
    parser.add_argument("--unaligned", action="store_true",
                        help="scaling: run the balancer with --align-writes=false")
    parser.add_argument("--svg", type=pathlib.Path, help="scaling: file for the chart")
    parser.add_argument("--megabytes", type=int, default=2000, help="move: size of the range")
    parser.add_argument("--value-bytes", type=int, default=4096, help="move: size of a value")
    parser.add_argument("--rate", type=int, default=2000,
                        help="move: gets and puts per second, or 0 to saturate the cluster")
    options = parser.parse_args()
    sys.stdout.reconfigure(line_buffering=True)
    experiments[options.experiment](options)


if __name__ == "__main__":
    main()
