#!/usr/bin/env -S python3 -B
"""Measures a switch from etcd through two balancers, and the cost of passing calls through.

Each balancer has one client that writes and one that reads, one call at a time.
"""
import argparse
import statistics
import subprocess
import threading
import time
from concurrent import futures

from launch.cluster import encode
from launch.process import ROOT
from launch.standby import EtcdWithStandby

VALUE_BYTES = 16 << 10
CALLS = {"put": ("kv/put", {"key": encode("key"), "value": encode("value")}),
         "get": ("kv/range", {"key": encode("key")})}


def time_call(server, name):
    start = time.monotonic()
    server.call(*CALLS[name])
    return time.monotonic() - start


def slowest_call(server, name, stopping):
    slowest = 0
    while not stopping.wait(0.01):
        slowest = max(slowest, time_call(server, name))
    return slowest


def fill(programs, stores, megabytes, leases):
    member = stores.etcd.nodes[0]
    subprocess.run([f"{programs}/synod-bench", f"--endpoints={member.client_address}",
                    "--operation=get", "--duration=1s", f"--value-bytes={VALUE_BYTES}",
                    f"--keys={megabytes * 1_000_000 // VALUE_BYTES}"],
                   check=True, stdout=subprocess.DEVNULL)
    with futures.ThreadPoolExecutor(8) as executor:
        list(executor.map(lambda _: member.call("lease/grant", {"TTL": 3600}), range(leases)))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--programs", default=ROOT / "build/release/bin")
    parser.add_argument("--megabytes", type=int, default=2000, help="the size of the values")
    parser.add_argument("--leases", type=int, default=1000)
    options = parser.parse_args()

    with EtcdWithStandby(options.programs) as stores:
        stores.start_etcd(f"--quota-backend-bytes={8 << 30}")
        fill(options.programs, stores, options.megabytes, options.leases)
        start = time.monotonic()
        stores.start_standby()
        print(f"snapshot and three imports: {time.monotonic() - start:.1f} s")
        balancers = [stores.synod.balancer, stores.add_balancer("second")]
        for name in CALLS:
            pairs = [[time_call(server, name) for server in (stores.etcd.leader(), balancers[0])]
                     for _ in range(200)]
            direct, passed = (statistics.median(times) * 1000 for times in zip(*pairs, strict=True))
            print(f"{name}: {direct:.2f} ms at etcd's leader, {passed:.2f} ms through a balancer")

        stopping = threading.Event()
        with futures.ThreadPoolExecutor(4) as executor:
            results = {name: [executor.submit(slowest_call, balancer, name, stopping)
                              for balancer in balancers] for name in CALLS}
            start = time.monotonic()
            try:
                stores.switch()
                print(f"--switch: {time.monotonic() - start:.1f} s")
            finally:
                stopping.set()
        for name, clients in results.items():
            print(f"slowest {name}: {max(client.result() for client in clients) * 1000:.0f} ms")


if __name__ == "__main__":
    main()
