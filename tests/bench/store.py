#!/usr/bin/env -S python3 -B
"""Measures the commands that read the whole store.

  du   the duration and memory use of `synodctl du`, and the effect of a flood of it on gets
"""
import argparse
import concurrent.futures
import pathlib
import sys
import time

from sharding import ROOT, Shards, cpu_seconds, peak_megabytes, result_of, summarize

DU_PREFIXES = {"one child": "", "one child per key": "bench/", "100 keys": "bench/00000000"}
FLOOD_CLIENTS = 32


def time_command(shards, *arguments):
    start = time.monotonic()
    shards.synodctl(*arguments)
    return time.monotonic() - start


def measure_du(options):
    with Shards(options.programs) as shards:
        shards.add(size=1)
        node = shards.clusters[0].nodes[0]
        keys = [f"--keys={options.keys}", "--operation=get"]
        for versions in (1, 2):
            result_of(shards.start_load(*keys, "--warmup=0s", "--duration=100ms"))
            before = peak_megabytes(node)
            for name, prefix in DU_PREFIXES.items():
                cpu_before = cpu_seconds(node)
                seconds = [time_command(shards, "du", prefix) for _ in range(options.rounds)]
                cpu = (cpu_seconds(node) - cpu_before) / options.rounds
                print(f"{versions} version(s) per key, {name}: {summarize(seconds, 2)} s, "
                      f"{cpu:.2f} s of CPU time")
            print(f"peak memory: {before:.0f} MB before, {peak_megabytes(node):.0f} MB after")

        gets = [*keys, "--fill=false", "--rate=1000", "--duration=3s"]
        print(f"p99 of gets: {result_of(shards.start_load(*gets))['p99_ms']:.1f} ms")
        with concurrent.futures.ThreadPoolExecutor(FLOOD_CLIENTS) as flood:
            for _ in range(FLOOD_CLIENTS):  # Most of these commands time out.
                flood.submit(shards.synodctl, "du", "bench/", "--command-timeout=8s")
            result = result_of(shards.start_load(*gets))
            print(f"p99 of gets during {FLOOD_CLIENTS} du commands: {result['p99_ms']:.1f} ms")


def main():
    experiments = {"du": measure_du}
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("experiment", choices=experiments)
    parser.add_argument("--programs", type=pathlib.Path, default=ROOT / "build/release/bin")
    parser.add_argument("--keys", type=int, default=1_000_000, help="du: number of keys")
    parser.add_argument("--rounds", type=int, default=3, help="du: runs per measurement")
    options = parser.parse_args()
    sys.stdout.reconfigure(line_buffering=True)
    experiments[options.experiment](options)


if __name__ == "__main__":
    main()
