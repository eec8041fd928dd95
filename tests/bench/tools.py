#!/usr/bin/python3 -B
"""Times synodctl beside etcdctl and etcdutl, at a usual size and at ten times that size.

Each side has one member. The sides alternate, and each figure is the median of the rounds. Prints a
Markdown table. The temporary directory needs about eight times the larger size.
"""
import argparse
import contextlib
import dataclasses
import os
import pathlib
import shutil
import statistics
import subprocess
import time
from collections.abc import Callable

from launch.cluster import Cluster, Node, encode
from launch.process import ROOT, fetch

OBJECT_BYTES = 16 << 10
LISTED_VALUE_BYTES = 1 << 10
GROWTH = 10


@dataclasses.dataclass
class Sample:
    seconds: float
    peak_megabytes: float


def run(*command: object, stdin: str = "") -> Sample:
    start = time.monotonic()
    with subprocess.Popen([str(word) for word in command], stdin=subprocess.PIPE, text=True,
                          stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        assert process.stdin is not None
        with process.stdin:
            process.stdin.write(stdin)
        _, status, usage = os.wait4(process.pid, 0)
    if status != 0:
        raise RuntimeError(f"failed: {' '.join(map(str, command))}")
    return Sample(time.monotonic() - start, usage.ru_maxrss * 1024 / 1e6)


class Side:
    """A server and its tools. etcd accepts the flags of a Synod node."""

    def __init__(self, cluster: Cluster, server: pathlib.Path, client: pathlib.Path,
                 offline_tool: pathlib.Path) -> None:
        self.cluster = cluster
        self.client = client
        self.offline_tool = offline_tool
        self.snapshot = cluster.directory / "snapshot.db"
        self.node, self.restored = cluster.nodes[0], Node(cluster, "n1")
        self.restored.data_dir = cluster.directory / "restored"
        self.restored.advertised_peer_url = self.node.advertised_peer_url
        for node in self.node, self.restored:
            node.program = server
            node.flags.append(f"--quota-backend-bytes={100 << 30}")

    def start_from(self, snapshot: pathlib.Path) -> None:
        run(self.offline_tool, "snapshot", "restore", snapshot, *self.node.identity_flags())
        self.node.start()
        self.node.wait_until_ready()

    def call(self, *arguments: object, stdin: str = "") -> Sample:
        return run(self.client, f"--endpoints={self.node.client_address}", "--command-timeout=10m",
                   *arguments, stdin=stdin)

    def fill(self, first_key: int, keys: int, value_bytes: int) -> None:
        run(self.cluster.programs / "synod-bench", f"--endpoints={self.node.client_address}",
            f"--first-key={first_key}", f"--keys={keys}", f"--value-bytes={value_bytes}",
            "--objects", "--operation=get", "--warmup=0s", "--duration=1ms")

    def grant(self, key: str) -> Sample:
        """A change of a role blocks the writes for no longer than its own call takes."""
        start = time.monotonic()
        grant_permission(self.node, key)
        return Sample(time.monotonic() - start, peak_megabytes(self.node))

    def save(self) -> Sample:
        self.snapshot.unlink(missing_ok=True)
        return self.call("snapshot", "save", self.snapshot)

    def restore_and_serve(self) -> Sample:
        start = time.monotonic()
        tool = run(self.offline_tool, "snapshot", "restore", self.snapshot,
                   *self.restored.identity_flags())
        try:
            self.restored.start()
            while not is_healthy(self.restored):
                time.sleep(0.01)
            return Sample(time.monotonic() - start,
                          max(tool.peak_megabytes, peak_megabytes(self.restored)))
        finally:
            self.restored.kill()
            shutil.rmtree(self.restored.data_dir)


def grant_permission(node: Node, key: str) -> None:
    node.call("auth/role/grant", {"name": "shared", "perm": {"key": encode(key)}})


def save_users(programs: pathlib.Path, users: int, snapshot: pathlib.Path) -> None:
    """Saves users who share a role with half as many permissions. etcd would need minutes."""
    with Cluster(programs, size=1) as cluster:
        cluster.start()
        node = cluster.nodes[0]
        node.call("auth/role/add", {"name": "shared"})
        for i in range(users // 2):
            grant_permission(node, f"key-{i}")
        for i in range(users):
            node.call("auth/user/add", {"name": f"u{i}", "options": {"no_password": True}})
            node.call("auth/user/grant", {"user": f"u{i}", "role": "shared"})
        cluster.synodctl("snapshot", "save", snapshot).check_returncode()


def is_healthy(node: Node) -> bool:
    if not node.is_running():
        raise RuntimeError(f"{node.program} has exited:\n{node.log_path.read_text()}")
    with contextlib.suppress(OSError):
        return bool(fetch(node.metrics_url + "/health"))
    return False


def peak_megabytes(node: Node) -> float:
    status = pathlib.Path(f"/proc/{node.pid}/status").read_text()
    return int(status.split("VmHWM:")[1].split()[0]) * 1024 / 1e6


Work = Callable[[Side], Sample]
Results = dict[str, list[list[Sample]]]  # The samples of each side, by the name of the work.


def measure(sides: list[Side], rounds: int, works: dict[str, Work]) -> Results:
    results: Results = {name: [[] for _ in sides] for name in works}
    for name, work in works.items():
        for round_number in range(rounds):
            for i in sorted(range(len(sides)), reverse=round_number % 2 == 1):
                results[name][i].append(work(sides[i]))
    return results


def measure_size(options: argparse.Namespace, scale: int) -> Results:
    listed_keys = 5000 * scale
    listed = ("get", "--prefix", "bench/")
    txn = "\n" + "".join(f"put txn/{i} value\n" for i in range(12 * scale)) + "\n\n"
    with Cluster(options.programs, size=1) as synod, Cluster(options.programs, size=1) as etcd:
        sides = [Side(synod, *(options.programs / p for p in ("synod-node", *["synodctl"] * 2))),
                 Side(etcd, *map(options.find_etcd, ("etcd", "etcdctl", "etcdutl")))]
        users = synod.directory / "users.db"
        save_users(options.programs, 100 * scale, users)
        for side in sides:
            side.start_from(users)
        results = measure(sides, options.rounds, {
            "Change of a role, 100 users": lambda side: side.grant(str(time.monotonic()))})

        for side in sides:
            side.fill(0, listed_keys, LISTED_VALUE_BYTES)
        results |= measure(sides, options.rounds, {
            "`get`": lambda side: side.call("get", "bench/0000000000"),
            "`put`": lambda side: side.call("put", "key", "value"),
            "`txn`, 12 puts": lambda side: side.call("txn", stdin=txn),
            "`user list`, 100 users": lambda side: side.call("user", "list"),
            "`get --prefix`, 5,000 keys": lambda side: side.call(*listed),
            "The same with `-w json`": lambda side: side.call(*listed, "-w", "json")})

        for side in sides:
            side.fill(listed_keys, options.megabytes * scale * 10**6 // OBJECT_BYTES, OBJECT_BYTES)
        os.sync()
        return results | measure(sides, options.slow_rounds, {
            f"`endpoint hashkv`, {options.megabytes} MB":
                lambda side: side.call("endpoint", "hashkv"),
            "`snapshot save`": Side.save,
            "`snapshot status`":
                lambda side: run(side.offline_tool, "snapshot", "status", side.snapshot),
            "`snapshot restore`, until it serves": Side.restore_and_serve})


def format_cells(samples: list[list[Sample]]) -> str:
    def summarize(side: list[Sample]) -> str:
        return (f"{statistics.median(sample.seconds for sample in side) * 1000:,.0f} ms, "
                f"{max(sample.peak_megabytes for sample in side):,.0f} MB")
    synod, etcd = samples
    ratio = statistics.median(b.seconds / a.seconds for a, b in zip(synod, etcd, strict=True))
    return f"{summarize(synod)} | {summarize(etcd)} | {ratio:.2f}"


def build_etcd(program: str) -> pathlib.Path:
    script = ROOT / "tests/bench/newest_etcd.sh"
    return pathlib.Path(subprocess.check_output([script, program], text=True).strip())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--programs", type=lambda path: pathlib.Path(path).resolve(),
                        default=ROOT / "build/release/bin")
    parser.add_argument("--etcd", type=pathlib.Path,
                        help="directory of etcd, etcdctl and etcdutl (default: build the latest)")
    parser.add_argument("--megabytes", type=int, default=300, help="size of the smaller store")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--slow-rounds", type=int, default=3, help="for work on the whole store")
    options = parser.parse_args()
    options.find_etcd = options.etcd.joinpath if options.etcd else build_etcd

    usual, larger = measure_size(options, 1), measure_size(options, GROWTH)
    print(f"| Work | Synod | etcd | Ratio | Synod, {GROWTH} times the size | etcd | Ratio |")
    print("|---|--:|--:|--:|--:|--:|--:|")
    for name, samples in usual.items():
        print(f"| {name} | {format_cells(samples)} | {format_cells(larger[name])} |")


if __name__ == "__main__":
    main()
