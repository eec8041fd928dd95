#!/usr/bin/env -S python3 -B
"""Compares the instructions per get and per put of two builds. Requires valgrind.

Counts all three nodes and the balancer, with 256 concurrent calls through the balancer. Valgrind
lowers the call rate about fiftyfold, but timers keep their pace. The gross figure therefore
overstates periodic work, and the net figure subtracts the instructions of an idle cluster.
"""
import argparse
import json
import pathlib
import re
import shlex
import statistics
import subprocess
import sys
import time

from launch.cluster import Cluster

# Callgrind counts these glibc instructions once per byte.
NO_REP_STRINGS = ("glibc.cpu.x86_rep_movsb_threshold=0x7fffffff:"
                  "glibc.cpu.x86_rep_stosb_threshold=0x7fffffff")


def run_under_callgrind(server, directory):
    wrapper = directory / f"{server.name}.sh"
    command = ["valgrind", "--tool=callgrind", "--fair-sched=yes",
               f"--callgrind-out-file={directory}/{server.name}.out", str(server.program)]
    wrapper.write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
    wrapper.chmod(0o700)
    server.program = wrapper
    server.environment = {"GLIBC_TUNABLES": NO_REP_STRINGS}


def take_count(server, directory):
    """Returns the number of instructions since the previous call."""
    subprocess.run(["vgdb", f"--pid={server.pid}", "--max-invoke-ms=0", "dump"],
                   capture_output=True, check=True, timeout=60)
    (dump,) = directory.glob(f"{server.name}.out.*")
    count = int(re.search(r"^totals: (\d+)", dump.read_text(), re.MULTILINE)[1])
    dump.unlink()
    return count


def measure(programs, seconds, balancer_mode):
    """Returns the instructions per call and per idle second, by name."""
    with Cluster(programs) as cluster:
        servers = [cluster.balancer] if balancer_mode else [cluster.balancer, *cluster.nodes]
        if balancer_mode == "generic":
            cluster.balancer.flags.append("--generic")
        for server in servers:
            run_under_callgrind(server, cluster.directory)
        for node in cluster.nodes:
            node.flags.append("--election-timeout=5000")  # Valgrind pauses to translate code.
        cluster.start()

        def run_load(operation, duration, fill="false"):
            subprocess.run(
                [programs / "synod-bench", f"--endpoints={cluster.balancer.client_address}",
                 f"--operation={operation}", "--keys=1000", f"--fill={fill}", "--connections=8",
                 "--in-flight=32", "--warmup=0", f"--duration={duration}s"],
                stdout=sys.stderr, check=True)
            return json.loads(cluster.balancer.get("/state"))["proxy"]["calls_total"]

        def count_during(action):
            for server in servers:
                take_count(server, cluster.directory)
            start = time.monotonic()
            result = action()
            count = sum(take_count(server, cluster.directory) for server in servers)
            return result, count, time.monotonic() - start

        runs = {}
        for operation in "put", "get":
            earlier_calls = run_load(operation, 3, fill="true")
            calls, count, elapsed = count_during(lambda: run_load(operation, seconds))
            runs[operation] = calls - earlier_calls, count, elapsed
        _, count, elapsed = count_during(lambda: time.sleep(5))
        results = {"idle second": round(count / elapsed)}
        for operation, (calls, count, elapsed) in runs.items():
            results[f"{operation}, gross"] = count // calls
            results[f"{operation}, net"] = round((count - results["idle second"] * elapsed) / calls)
        return results


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, nargs=2, help="old and new bin directory")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=12)
    parser.add_argument("--only-balancer", choices=["cluster", "generic"],
                        help="count only the balancer, in this mode")
    options = parser.parse_args()
    rounds = [[measure(programs, options.seconds, options.only_balancer)
               for programs in options.programs] for _ in range(options.rounds)]
    for name in sorted(rounds[0][0]):
        old, new = ([results[name] for results in build] for build in zip(*rounds))
        change = statistics.median(new) / statistics.median(old) - 1
        print(f"{name}: old {sorted(old)}, new {sorted(new)}, median {change:+.1%}")


if __name__ == "__main__":
    main()
