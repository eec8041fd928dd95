#!/usr/bin/env -S python3 -B
"""Times each feature through each interface, at a usual size and at ten times that size.

Synod and its tools run beside etcd, etcdctl and etcdutl, each with one member. The sides alternate,
and a row has the median time and the peak memory of the rounds. Prints a Markdown table, and fails
if ten times the size costs Synod more than twelve times the time or memory. The temporary directory
needs about eight times the larger size. Requires GNU time.
"""
import argparse
import contextlib
import dataclasses
import json
import os
import pathlib
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Callable

from launch.cluster import BackupAgent, Cluster, Node, Server, encode
from launch.process import ROOT, fetch, request, wait_for

OBJECT_BYTES = 16 << 10
LISTED_VALUE_BYTES = 1 << 10
LONG_TIMEOUT_SECONDS = 600
GROWTH = 10
MAX_COST_GROWTH = 12


@dataclasses.dataclass
class Sample:
    seconds: float
    peak_megabytes: float


def run(*command: object, stdin: str = "") -> Sample:
    # A direct child would inherit the peak memory of this process.
    start = time.monotonic()
    result = subprocess.run(["time", "--format=%M", *map(str, command)], input=stdin, text=True,
                            stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, check=False)
    if result.returncode != 0:
        raise RuntimeError(f"failed: {' '.join(map(str, command))}\n{result.stderr}")
    return Sample(time.monotonic() - start, int(result.stderr.split()[-1]) * 1024 / 1e6)


def serve(server: Server, work: Callable[[], object]) -> Sample:
    """Times `work`, and reports the memory of `server`."""
    pathlib.Path(f"/proc/{server.pid}/clear_refs").write_text("5")  # Resets the peak.
    start = time.monotonic()
    work()
    return Sample(time.monotonic() - start, peak_megabytes(server))


def post(address: str, path: str, message: object, **headers: str) -> str:
    url = f"http://{address}/v3/{path}"
    status, body = request(url, json.dumps(message).encode(), headers=headers)
    if status != 200:
        raise RuntimeError(f"{url}: {status} {body}")
    return str(body)


class Side:
    """A server and its tools. etcd accepts the flags of a Synod node."""

    def __init__(self, cluster: Cluster, server: pathlib.Path, client: pathlib.Path,
                 offline_tool: pathlib.Path) -> None:
        self.cluster = cluster
        self.client = client
        self.offline_tool = offline_tool
        self.snapshot = cluster.directory / "snapshot.db"
        self.node, self.restored = cluster.nodes[0], Node(cluster, "n1")
        self.first_listed_revision = 0
        self.front: Server = self.node  # Synod's balancer replaces this. etcd has none.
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

    def maintain(self, *arguments: object) -> Sample:
        """Like call(), for a command whose work is the server's."""
        return serve(self.node, lambda: self.call(*arguments))

    def fill(self, first_key: int, keys: int, value_bytes: int) -> None:
        run(self.cluster.programs / "synod-bench", f"--endpoints={self.node.client_address}",
            f"--first-key={first_key}", f"--keys={keys}", f"--value-bytes={value_bytes}",
            "--objects", "--operation=get", "--warmup=0s", "--duration=1ms")

    def grant(self, key: str) -> Sample:
        """A change of a role blocks the writes for no longer than its own call takes."""
        return serve(self.node, lambda: grant_permission(self.node, key))

    def revision(self) -> int:
        return int(self.node.call("kv/range", {"key": encode("key")})["header"]["revision"])

    def delete_listed_keys(self) -> Sample:
        return self.maintain("del", "--prefix", "bench/")

    def compact(self) -> Sample:
        return self.maintain("compaction", "--physical", self.revision())

    def save(self) -> Sample:
        self.snapshot.unlink(missing_ok=True)
        sample = self.maintain("snapshot", "save", self.snapshot)
        run("cat", self.snapshot)  # Both sides later read their file from the page cache.
        return sample

    def restore_and_serve(self) -> Sample:
        start = time.monotonic()
        tool = run(self.offline_tool, "snapshot", "restore", self.snapshot,
                   *self.restored.identity_flags())
        try:
            self.restored.start()
            while not is_healthy(self.restored):  # wait_for() polls too slowly for a timing.
                if time.monotonic() - start > LONG_TIMEOUT_SECONDS:
                    raise TimeoutError(f"{self.restored.program} does not serve")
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


def peak_megabytes(server: Server) -> float:
    status = pathlib.Path(f"/proc/{server.pid}/status").read_text()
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


def request_works(scale: int, server_of: Callable[[Side], Server], suffix: str) -> dict[str, Work]:
    """Returns requests whose cost is the server's. The store must hold the listed keys."""
    def over_json(path: str, message: object) -> Work:
        return lambda side: serve(server_of(side),
                                  lambda: post(server_of(side).client_address, path, message))

    def replay(side: Side) -> Sample:
        return serve(server_of(side), lambda: run(
            side.cluster.programs / "watch-bench", "replay", server_of(side).client_address,
            5000 * scale, side.first_listed_revision))

    puts = [{"request_put": {"key": encode(f"txn/{i}"), "value": encode("value")}}
            for i in range(12 * scale)]
    return {
        f"gRPC replay of 5,000 events{suffix}": replay,
        f"JSON put of 100 kB{suffix}":
            over_json("kv/put", {"key": encode("key"), "value": encode(os.urandom(10**5 * scale))}),
        f"JSON transaction of 12 puts{suffix}": over_json("kv/txn", {"success": puts}),
        f"JSON list of 5,000 keys{suffix}":
            over_json("kv/range", {"key": encode("bench/"), "range_end": encode("bench0")})}


def command_works(scale: int) -> dict[str, Work]:
    listed = ("get", "--prefix", "bench/")
    txn = "\n" + "".join(f"put txn/{i} value\n" for i in range(12 * scale)) + "\n\n"
    return {
        "`get`": lambda side: side.call("get", "bench/0000000000"),
        "`put`": lambda side: side.call("put", "key", "value"),
        "`txn`, 12 puts": lambda side: side.call("txn", stdin=txn),
        "`user list`, 100 users": lambda side: side.call("user", "list"),
        "`lease list`, 100 leases": lambda side: side.call("lease", "list"),
        "`get --prefix`, 5,000 keys": lambda side: side.call(*listed),
        "The same with `-w json`": lambda side: side.call(*listed, "-w", "json")}


def check_routes(side: Side, count: int) -> Sample:
    path = side.cluster.directory / "routes.json"
    path.write_text(json.dumps({
        "pools": {f"p{i}": {"backends": f"127.0.0.1:{1 + i}"} for i in range(count // 10)},
        "routes": [{"name": [{"service": f"s{i}.Service"}], "pool": f"p{i // 10}"}
                   for i in range(count)]}))
    return run(side.cluster.programs / "synod-balancer", f"--config-file={path}", "--check-config")


def undo_deletion(side: Side) -> Sample:
    revision = side.revision()
    side.delete_listed_keys()
    plan = side.cluster.directory / f"plan-{revision}"
    return side.call("undo", "bench/", f"--to-revision={revision}", f"--save-plan={plan}",
                     "--apply")


def synod_works(scale: int) -> dict[str, Work]:
    """Returns the features that etcd lacks."""
    def console(path: str, message: object) -> Work:
        return lambda side: serve(side.node, lambda: post(
            side.front.metrics_address, path, message, Origin=side.front.metrics_url))

    return {
        "`du`, 5,000 keys": lambda side: side.call("du"),
        "`history`, 5,000 changes":
            lambda side: side.call("history", "bench/", "--prefix", f"--limit={5000 * scale}"),
        "`paxos status`": lambda side: side.call("paxos", "status"),
        "Console, cluster state": lambda side: serve(side.front, lambda: side.front.get("/state")),
        "Console, usage of 5,000 keys": console("store/usage", {}),
        "Console, page of 100 leases": console("store/leases", {"limit": 100}),
        "Configuration of 100 routes": lambda side: check_routes(side, 100 * scale),
        "`undo` of 5,000 deletions": undo_deletion}


def archive_works(side: Side) -> dict[str, Work]:
    archive = side.cluster.directory / "archive"

    def back_up(_: Side) -> Sample:
        shutil.rmtree(archive, ignore_errors=True)
        agent = BackupAgent(side.cluster)
        side.cluster.agents.append(agent)
        agent.start()
        sample = serve(agent, lambda: wait_for("a backup", lambda: agent.get("/readyz"),
                                               LONG_TIMEOUT_SECONDS))
        agent.stop()
        return sample

    def export(_: Side) -> Sample:
        side.snapshot.unlink()
        return side.call("backup", "export", archive, side.snapshot)

    return {"`backup run`, until it can restore": back_up,
            "`backup verify`": lambda _: side.call("backup", "verify", archive),
            "`backup export`": export}


def measure_size(options: argparse.Namespace, scale: int) -> Results:
    listed_keys = 5000 * scale
    with Cluster(options.programs, size=1) as synod, Cluster(options.programs, size=1) as etcd:
        sides = [Side(synod, *(options.programs / p for p in ("synod-node", *["synodctl"] * 2))),
                 Side(etcd, *map(options.find_etcd, ("etcd", "etcdctl", "etcdutl")))]
        users = synod.directory / "users.db"
        save_users(options.programs, 100 * scale, users)
        for side in sides:
            side.start_from(users)
        synod.balancer.flags.append("--console-data")
        synod.balancer.start()
        synod.balancer.wait_until_ready()
        sides[0].front = synod.balancer
        results = measure(sides, options.rounds, {
            "Change of a role, 100 users": lambda side: side.grant(str(time.monotonic()))})

        for side in sides:
            side.first_listed_revision = side.revision() + 1
            side.fill(0, listed_keys, LISTED_VALUE_BYTES)
            for _ in range(100 * scale):
                side.node.call("lease/grant", {"TTL": 3600})
        results |= measure(sides, options.rounds,
                           command_works(scale) | request_works(scale, lambda side: side.node, "")
                           | request_works(scale, lambda side: side.front, ", balancer"))
        results |= measure(sides[:1], options.slow_rounds, synod_works(scale))

        for side in sides:
            side.fill(listed_keys, options.megabytes * scale * 10**6 // OBJECT_BYTES, OBJECT_BYTES)
        os.sync()
        results |= measure(sides, options.slow_rounds, {
            f"`endpoint hashkv`, {options.megabytes} MB":
                lambda side: side.maintain("endpoint", "hashkv"),
            "`snapshot save`": Side.save,
            "`snapshot status`":
                lambda side: run(side.offline_tool, "snapshot", "status", side.snapshot),
            "`snapshot restore`, until it serves": Side.restore_and_serve})
        results |= measure(sides[:1], options.slow_rounds, archive_works(sides[0]))
        # A second round would find nothing to remove.
        return results | measure(sides, 1, {"`del --prefix`": Side.delete_listed_keys,
                                            "`compaction`": Side.compact,
                                            "`defrag`": lambda side: side.maintain("defrag")})


def summarize(samples: list[Sample]) -> Sample:
    return Sample(statistics.median(sample.seconds for sample in samples),
                  max(sample.peak_megabytes for sample in samples))


def format_cells(samples: list[list[Sample]]) -> str:
    cells = [f"{summary.seconds * 1000:,.0f} ms, {summary.peak_megabytes:,.0f} MB"
             for summary in map(summarize, samples)]
    if len(samples) == 1:
        return f"{cells[0]} | |"
    ratio = statistics.median(b.seconds / a.seconds for a, b in zip(*samples, strict=True))
    return f"{cells[0]} | {cells[1]} | {ratio:.2f}"


def grows_too_fast(usual: Sample, larger: Sample) -> bool:
    return (larger.seconds > MAX_COST_GROWTH * usual.seconds
            or larger.peak_megabytes > MAX_COST_GROWTH * usual.peak_megabytes)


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
    if steep := [name for name in usual
                 if grows_too_fast(summarize(usual[name][0]), summarize(larger[name][0]))]:
        sys.exit(f"more than {MAX_COST_GROWTH} times the cost: {'; '.join(steep)}")


if __name__ == "__main__":
    main()
