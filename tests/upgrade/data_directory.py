#!/usr/bin/env -S python3 -B
"""Creates and checks the data directories in tests/upgrade/data, one per cluster version.

    data_directory.py create --programs=DIR   adds the newest version that the programs support
    data_directory.py check --programs=DIR --next-programs=DIR
        checks that the programs read every version, and that the next release can upgrade it

Each version has an archive with the directory of a one-member cluster that was killed, and a JSON
file with the contents that the release that wrote the directory served from it. Neither file may
change once its version has been released.
"""
import argparse
import contextlib
import difflib
import json
import pathlib
import random
import subprocess
import sys
import tempfile
import time

from launch import process
from launch.cluster import Cluster, encode
from launch.process import TIMEOUT_SECONDS, wait_for

DATA = pathlib.Path(__file__).resolve().parent / "data"
PASSWORDS = {"root": "root-password", "alice": "alice-password"}
LEASE_TTL_SECONDS = 1_000_000
ALL_KEYS = {"key": "AA==", "range_end": "AA=="}


class CheckError(Exception):
    pass


class Client:
    """Calls a node or a balancer, and logs in when necessary."""

    def __init__(self, server):
        self.server = server
        self.address = server.client_address
        self._tokens = {}

    def metric(self, name):
        """Returns the value of a metric, or None if the server does not export it."""
        family = self.server.metrics().get(name)
        return family and family.sum()

    def cluster_version(self):
        return int(self.metric("synod_cluster_version"))

    def try_call(self, path, request, user="root", request_id=None):
        """Calls the JSON gateway. Returns the response, or {"error": message}."""
        headers = {"Authorization": self._token(user)} if user else {}
        if request_id:
            headers["Grpc-Metadata-synod-request-id"] = request_id
        status, body = process.request(f"http://{self.address}/v3/{path}",
                                       json.dumps(request).encode(), headers=headers)
        response = json.loads(body)
        if status != 200:
            return {"error": response["message"]}
        # The rest of the header depends on the number of elections.
        response["header"] = {"revision": response.get("header", {}).get("revision")}
        return response

    def call(self, path, request, **options):
        response = self.try_call(path, request, **options)
        if "error" in response:
            raise CheckError(f"{path}: {response['error']}")
        return response

    def put(self, key, value, **fields):
        return self.call("kv/put", {"key": encode(key), "value": encode(value), **fields})

    def forget_tokens(self):
        self._tokens.clear()

    def _token(self, user):
        if user not in self._tokens:
            credentials = {"name": user, "password": PASSWORDS[user]}
            self._tokens[user] = self.call("auth/authenticate", credentials, user=None)["token"]
        return self._tokens[user]


@contextlib.contextmanager
def _run_server(server):
    """Yields a Client. Leaving the `with` block kills the server."""
    server.start()
    try:
        server.wait_for_url(f"http://{server.client_address}/health")
        yield Client(server)
    except Exception:
        sys.stderr.write(server.log_path.read_text())
        raise
    finally:
        server.kill()


@contextlib.contextmanager
def new_node(programs, directory, *flags):
    """Yields the only member of a cluster, without starting it."""
    with Cluster(programs, size=1) as cluster:
        node = cluster.nodes[0]
        node.data_dir = directory
        # The advertised peer URL determines the member ID, so it is fixed. Nothing connects to it.
        node.advertised_peer_url = "http://127.0.0.1:2380"
        node.flags = ["--bcrypt-cost=4", *flags]
        cluster.balancer.flags = [f"--backend-user=root:{PASSWORDS['root']}"]
        yield node


@contextlib.contextmanager
def run_node(programs, directory, *flags):
    with new_node(programs, directory, *flags) as node, _run_server(node) as client:
        yield client


def _request_id(node, name):
    """Returns a constant ID whose revision follows the last move of a range, if there was one."""
    keys = node.call("kv/range", {"key": encode("shard/owner")}).get("kvs")
    return f"{keys[0]['mod_revision'] if keys else 1}/{name}"


def _deduplicated_put(node, prefix):
    """Overwrites a key on the first call. Later calls return the stored response of the first."""
    request = {"key": encode(prefix + "once"), "value": encode("new"), "prev_kv": True}
    return node.call("kv/put", request, request_id=_request_id(node, prefix))


def _deferred_txn(node):
    """Like _deduplicated_put(), but the stored response refers to the history."""
    read = {"request_range": {"key": encode("log/h"), "range_end": encode("log/i")}}
    return node.call("kv/txn", {"success": [{"request_put": {"key": encode("log/deferred")}},
                                            *[read] * 9]},
                     request_id=_request_id(node, "deferred"))


def _write_data(node, prefix, lease):
    """Writes every kind of record under `prefix`. Uses the lease IDs `lease` and `lease + 1`."""
    for lease_id in (lease, lease + 1):
        node.call("lease/grant", {"ID": lease_id, "TTL": LEASE_TTL_SECONDS})
        node.put(f"{prefix}leased/{lease_id}", "value", lease=lease_id)
    node.put(prefix + "history", "compacted")
    revision = node.put(prefix + "history", "oldest")["header"]["revision"]
    node.call("kv/compaction", {"revision": revision})
    node.put(prefix + "history", "newest")
    node.call("lease/revoke", {"ID": lease + 1})
    node.put(prefix + "large", "x" * 4200)  # Compressed from version 2 on.
    node.put(prefix + "random", random.Random(lease).randbytes(300))  # Plain, in the value log.
    puts = [{"request_put": {"key": encode(f"{prefix}range/{i}")}} for i in range(5)]
    node.call("kv/txn", {"compare": [{"key": encode(prefix + "missing")}], "success": puts})
    node.call("kv/deleterange", {"key": encode(prefix + "range/1"),
                                 "range_end": encode(prefix + "range/4")})
    node.put(prefix + "once", "old " * 30)  # Makes the deduplicated response a large one.
    _deduplicated_put(node, prefix)
    permission = {"permType": "READ", "key": encode(prefix + "history")}
    node.call("auth/role/grant", {"name": "reader", "perm": permission})
    with _run_server(node.server.cluster.balancer) as balancer:  # Opens a session.
        balancer.put(prefix + "session", "value")
    node.put(prefix + "dated", "value")
    wait_for("a time mark", lambda: "time_ms" in _history(node, prefix + "dated")[0])


def _history(node, key):
    return node.call("store/history", {"key": encode(key)})["versions"]


def enable_auth(node):
    node.call("auth/role/add", {"name": "reader"}, user=None)
    for user, role in (("root", "root"), ("alice", "reader")):
        node.call("auth/user/add", {"name": user, "password": PASSWORDS[user]}, user=None)
        node.call("auth/user/grant", {"user": user, "role": role}, user=None)
    node.call("auth/enable", {}, user=None)


def _save_backup(programs, node, path):
    subprocess.run([programs / "synodctl", f"--endpoints={node.address}",
                    f"--user=root:{PASSWORDS['root']}", "snapshot", "save", path],
                   check=True, stdout=subprocess.DEVNULL, timeout=TIMEOUT_SECONDS)


def _add_and_remove_shard(programs, node, work):
    """Moves a range out and back. The node is left with imported keys and a shard map."""
    def run(*arguments):
        subprocess.run([programs / "synodctl", f"--endpoints={node.address}",
                        f"--user=root:{PASSWORDS['root']}", "shard", *arguments],
                       check=True, stdout=subprocess.DEVNULL, timeout=TIMEOUT_SECONDS)
    node.put("shard/moved", "value")
    with run_node(programs, work / "shard") as shard:
        run("add", "s1", f"--shard-endpoints=http://{shard.address}")
        for destination in ("s1", "root"):
            run("move", "shard/moved", f"--to={destination}", "--force")
            revision = node.put("shard/owner", destination)["header"]["revision"]
            node.call("kv/compaction", {"revision": revision})
        run("remove", "s1")
    node.forget_tokens()  # The removal has replaced their key.


def read_contents(node):
    """Returns everything that clients can observe, except for what depends on time."""
    store_hash = node.call("maintenance/hashkv", {})
    compacted = int(store_hash["compact_revision"])
    leases = node.call("lease/leases", {})["leases"]
    lease_states = [node.call("lease/timetolive", {**lease, "keys": True}) for lease in leases]
    return {
        "deferred": _deferred_txn(node)["responses"][-1],
        **{key: _history(node, key) for key in ("state/dated", "log/dated")},
        "retries": [_deduplicated_put(node, prefix) for prefix in ("state/", "log/")],
        "keys": node.call("kv/range", ALL_KEYS),
        "oldest keys": node.call("kv/range", {**ALL_KEYS, "revision": compacted,
                                              "keys_only": True}),
        "compacted keys": node.try_call("kv/range", {**ALL_KEYS, "revision": compacted - 1}),
        "hash": store_hash,
        "leases": [{name: state[name] for name in ("ID", "grantedTTL", "keys")}
                   for state in lease_states],
        "users": node.call("auth/user/list", {}),
        "role": node.call("auth/role/get", {"role": "reader"}),
        "permitted": node.call("kv/range", {"key": encode("log/history")}, user="alice"),
        "denied": node.try_call("kv/range", ALL_KEYS, user="alice"),
        "anonymous": node.try_call("kv/range", ALL_KEYS, user=None),
        "last backup": [node.metric("synod_backup_last_success_" + name) or 0
                        for name in ("revision", "timestamp_seconds")],
    }


def _format_contents(node):
    return json.dumps(read_contents(node), indent=1, sort_keys=True) + "\n"


def _newest_version(node):
    return int(node.metric("synod_cluster_version_max_supported"))


def _await_newest_version(node):
    wait_for("the newest cluster version", lambda: node.cluster_version() == _newest_version(node))


def create(programs, work):
    directory = work / "n1"
    # The first half of the data is flushed to the state by a clean shutdown.
    with run_node(programs, directory) as node:
        version = _newest_version(node)
        archive = DATA / f"version-{version}.tar.xz"
        if archive.exists():
            raise CheckError(f"{archive} exists; a released format must not change")
        _await_newest_version(node)
        enable_auth(node)
        _add_and_remove_shard(programs, node, work)
        _write_data(node, "state/", lease=10)
        _save_backup(programs, node, work / "backup.db")
        node.server.stop()
    with run_node(programs, directory, "--auth-token-ttl=2") as node:
        for _ in range(40):  # Extends the login.
            node.call("auth/user/list", {})
            time.sleep(0.1)
        node.server.stop()
    # The second half exists only in the log.
    with run_node(programs, directory) as node:
        _write_data(node, "log/", lease=20)
        _deferred_txn(node)
        _save_backup(programs, node, work / "backup.db")
        node.put("log/last", "accepted, but not yet recorded as chosen")
    for path in directory.glob("state*/LOG*"):  # RocksDB's diagnostic output.
        path.unlink()
    for path in directory.glob("log/segment-*"):  # Mostly preallocated space.
        subprocess.run(["fallocate", "--dig-holes", path], check=True)
    subprocess.run(["tar", "--create", "--xz", "--sparse", "--numeric-owner", "--owner=0",
                    "--group=0", f"--file={archive}", f"--directory={work}", "n1"], check=True)
    with run_node(programs, directory) as node:
        (DATA / f"version-{version}.json").write_text(_format_contents(node))
    print(f"created {archive}")


def _expect_contents(node, version, expected):
    if node.cluster_version() != version:
        raise CheckError(f"the cluster version is {node.cluster_version()}, expected {version}")
    actual = _format_contents(node)
    if actual != expected:
        difference = difflib.unified_diff(expected.splitlines(True), actual.splitlines(True))
        raise CheckError("the contents have changed:\n" + "".join(difference))


def _check_version(programs, next_programs, work, version):
    """Checks one archive before and after an upgrade. Returns the newest version of `programs`."""
    archive = DATA / f"version-{version}.tar.xz"
    if not archive.exists():
        raise CheckError(f"{archive} is missing; add it with '{sys.argv[0]} create'")
    work.mkdir()
    subprocess.run(["tar", "--extract", "--no-same-owner", f"--file={archive}",
                    f"--directory={work}"], check=True)
    expected = (DATA / f"version-{version}.json").read_text()
    with run_node(programs, work / "n1") as node:
        _expect_contents(node, version, expected)
        newest = _newest_version(node)
    with run_node(next_programs, work / "n1", "--auto-finalize-delay=1ms") as node:
        _await_newest_version(node)
        upgraded = node.cluster_version()
    with run_node(next_programs, work / "n1") as node:
        _expect_contents(node, upgraded, expected)
    print(f"version {version}: same contents when opened, and after the upgrade to {upgraded}")
    return newest


def check(programs, next_programs, work):
    newest = _check_version(programs, next_programs, work / "1", 1)
    for version in range(2, newest + 1):
        _check_version(programs, next_programs, work / str(version), version)


def main():
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("action", choices=("create", "check"))
    parser.add_argument("--programs", type=pathlib.Path, required=True,
                        help="directory with synod-node, synod-balancer and synodctl")
    parser.add_argument("--next-programs", type=pathlib.Path,
                        help="directory with a synod-node that adds a cluster version")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as work:
        try:
            if arguments.action == "create":
                create(arguments.programs, pathlib.Path(work))
            else:
                check(arguments.programs, arguments.next_programs or arguments.programs,
                      pathlib.Path(work))
        except CheckError as error:
            sys.exit(f"data_directory.py: {error}")


if __name__ == "__main__":
    main()
