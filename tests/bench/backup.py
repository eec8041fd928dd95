#!/usr/bin/env -S python3 -B
"""Measures continuous backup to an encrypted archive in a directory, once per value size.

Prints the duration and peak memory of the agent, export, verify and undo, and the agent's lag under
a full write load. The temporary directory needs about six times the size of the store.
"""
import argparse
import json
import os
import pathlib
import re
import subprocess
import sys
import time

from launch.process import ROOT, fetch, free_address, wait_for
from sharding import KEY_DIGITS, Shards, cpu_shares, peak_megabytes, result_of, summarize

STEP_TIMEOUT_SECONDS = 7200


class Benchmark(Shards):
    """A cluster with an archive."""

    def __init__(self, options, value_bytes):
        super().__init__(options.programs)
        self.options = options
        self.key_count = options.megabytes * 1_000_000 // value_bytes
        self.data = [f"--keys={self.key_count}", f"--value-bytes={value_bytes}", "--warmup=0s"]
        if value_bytes > 100_000:  # More calls in flight would be rejected.
            self.data += ["--connections=4", "--in-flight=4"]
        self.metrics_address = free_address()

    def start(self, *arguments, **options):
        """Starts synodctl in the temporary directory."""
        command = [self.programs / "synodctl", f"--endpoints={self.balancer.client_address}"]
        process = subprocess.Popen([*command, *arguments], cwd=self.clusters[0].directory,
                                   text=True, **options)
        self.callback(process.kill)
        return process

    def output_of(self, *arguments):
        return self.start(*arguments, stdout=subprocess.PIPE).communicate()[0]

    def read_count(self):
        """Returns the number of keys and the revision."""
        result = json.loads(self.output_of("get", "--prefix", "", "--count-only", "-w", "json"))
        return int(result["count"]), int(result["header"]["revision"])

    def measure(self, name, *arguments):
        start = time.monotonic()
        process = self.start(*arguments, "--identity=identity", stdout=subprocess.DEVNULL)
        _, status, usage = os.wait4(process.pid, 0)
        if status != 0:
            raise RuntimeError(f"{name} failed")
        print(f"  {name}: {time.monotonic() - start:.1f} s, {usage.ru_maxrss * 1024 / 1e6:.0f} MB")

    def agent_metric(self, name):
        metrics = fetch(f"http://{self.metrics_address}/metrics")
        return float(re.search(rf"^synod_backup_agent_{name} (\S+)", metrics, re.MULTILINE)[1])

    def await_archive(self):
        """Returns the seconds until the archive has the current revision."""
        start = time.monotonic()
        _, revision = self.read_count()
        wait_for("the archive", lambda: self.agent_metric("revision") >= revision,
                 STEP_TIMEOUT_SECONDS)
        return time.monotonic() - start

    def measure_lag(self):
        load = self.start_load(*self.data, "--fill=false", f"--duration={self.options.seconds}s")
        lags = []
        while load.poll() is None:
            lags.append(self.agent_metric("lag_seconds"))
            time.sleep(0.2)
        print(f"  lag at {result_of(load)['calls_per_second']:.0f} puts/s: {summarize(lags, 1)} s; "
              f"caught up after {self.await_archive():.1f} s")

    def measure_undo(self):
        """Deletes up to a million keys of the root, compacts, and restores the keys."""
        count, revision = self.read_count()
        digits = min(len(str(self.key_count)) - 1, 4 if self.options.shards > 1 else 6)
        prefix = "bench/" + "0" * (KEY_DIGITS - digits)
        self.synodctl("del", "--prefix", prefix, "--command-timeout=10m")
        self.synodctl("compaction", str(revision + 1), "--command-timeout=10m")
        self.measure(f"undo of {10 ** digits} keys", "undo", prefix, f"--to-revision={revision}",
                     "--prefix", "--max-txn-keys=127",
                     "--from=archive", "--apply")
        if self.read_count()[0] != count:
            raise RuntimeError("undo did not restore all keys")

    def run(self):
        for _ in range(self.options.shards):
            self.add_with_range(self.options.nodes)
        result_of(self.start_load(*self.data, "--duration=100ms"))
        recipient = re.search(r"synod-public-\w+", self.output_of("backup", "keygen", "identity"))
        agent = self.start("backup", "run", "archive", f"--recipient={recipient[0]}",
                           f"--listen-metrics={self.metrics_address}")
        print(f"  base: {self.await_archive():.1f} s, {peak_megabytes(agent):.0f} MB")
        print(f"  idle agent: {cpu_shares([agent], 3)[0]:.1%} of a core")
        self.measure_lag()
        self.measure("export", "backup", "export", "archive", "export.db")
        (self.clusters[0].directory / "export.db").unlink()
        self.measure("verify", "backup", "verify", "archive")
        self.measure_undo()
        self.await_archive()
        print(f"  agent: {peak_megabytes(agent):.0f} MB, "
              f"{self.agent_metric('gaps_total'):.0f} gaps")


def main():
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--programs", type=lambda path: pathlib.Path(path).resolve(),
                        default=ROOT / "build/release/bin")
    parser.add_argument("--megabytes", type=int, default=5000, help="size of the store")
    parser.add_argument("--value-bytes", type=int, nargs="+", default=[500, 1_000_000])
    parser.add_argument("--seconds", type=int, default=20, help="duration of the full write load")
    parser.add_argument("--shards", type=int, default=1, help="number of shards, with the root")
    parser.add_argument("--nodes", type=int, default=1, help="nodes per shard")
    options = parser.parse_args()
    sys.stdout.reconfigure(line_buffering=True)
    for value_bytes in options.value_bytes:
        print(f"{options.megabytes} MB in values of {value_bytes} bytes")
        with Benchmark(options, value_bytes) as benchmark:
            benchmark.run()


if __name__ == "__main__":
    main()
