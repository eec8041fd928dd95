#!/usr/bin/env -S python3 -B
"""Checks `synodctl convert` with the data directories of Synod 1.x in tests/upgrade/data/release-1.

    conversion.py member --programs=DIR    a killed member with every kind of record
    conversion.py cluster --programs=DIR   three members at different slots, and a shard
    conversion.py create --programs=DIR    writes that cluster, given the programs of 1.1.0

The cluster has its addresses in its data, so it runs in a network namespace.
"""
import argparse
import contextlib
import difflib
import json
import os
import pathlib
import subprocess
import sys
import tempfile

from data_directory import (ALL_KEYS, LEASE_TTL_SECONDS, PASSWORDS, CheckError, Client, enable_auth,
                            read_contents, run_node)
from launch.cluster import Cluster, encode
from launch.process import wait_for
from release_1 import FILES, extract, fingerprint, run, try_run

_CLUSTER = FILES / "cluster-1.1.0.tar.xz"
_AS_ROOT = f"--user=root:{PASSWORDS['root']}"


def _expect_same(actual, expected):
    if actual != expected:
        texts = [json.dumps(contents, indent=1, sort_keys=True).splitlines(True)
                 for contents in (expected, actual)]
        raise CheckError("the contents have changed:\n" + "".join(difflib.unified_diff(*texts)))


def _convert(programs, old, new):
    before = fingerprint(old)
    run(programs / "synodctl", "convert", old, f"--data-dir={new}")
    if fingerprint(old) != before:
        raise CheckError(f"{old} was modified")


def _expect_refusal(programs, old, new, message):
    result = try_run(programs / "synodctl", "convert", old, f"--data-dir={new}")
    if result.returncode != 1 or message not in result.stderr:
        raise CheckError(f"expected '{message}', got status {result.returncode}: {result.stderr}")


def check_member(programs, work):
    for release in ("1.0.0", "1.1.0"):
        (work / release).mkdir()
        extract(FILES / f"directory-{release}.tar.xz", work / release)
    old, new, unused = work / "1.1.0/n1", work / "new", work / "unused"
    (old / "log").symlink_to((old / "log").rename(work / "wal"))  # As with --wal-dir.
    _convert(programs, old, new)

    expected = json.loads((FILES / "directory-1.1.0.json").read_text())
    for _ in ("from the converted log", "from the state"):
        with run_node(programs, new) as node:
            actual = read_contents(node)
            actual["hash"]["hash"] = expected["hash"]["hash"]  # The function has changed.
            _expect_same(actual, expected)
            node.server.stop()

    _expect_refusal(programs, work / "1.0.0/n1", unused, "cluster-version finalize")
    _expect_refusal(programs, new, unused, "without a conversion")
    _expect_refusal(programs, work / "missing", unused, "holds no log")
    _expect_refusal(programs, old, new, "is not empty")
    _expect_refusal(programs, old, old / "inside", "is never modified")
    next((old / "state").glob("*.sst")).unlink()
    _expect_refusal(programs, old, unused, "No such file or directory")
    if any(path.is_dir() or path.stat().st_size for path in unused.iterdir()):
        raise CheckError(f"a failed conversion has left data in {unused}")


@contextlib.contextmanager
def _new_members(programs, directory):
    """Yields the root cluster and its members, followed by the shard's. None is started."""
    with Cluster(programs) as root, Cluster(programs, size=1) as shard:
        members = [*root.nodes, *shard.nodes]
        for number, node in enumerate(members, start=1):
            node.data_dir = directory / str(number)
            node.client_address = f"127.0.0.1:{number}2379"
            node.peer_address = f"127.0.0.1:{number}2380"
            node.advertised_peer_url = f"http://{node.peer_address}"
            node.flags = ["--bcrypt-cost=4"]
        root.balancer.flags = [f"--backend-user=root:{PASSWORDS['root']}"]
        try:
            yield root, members
        except Exception:
            for node in members:
                sys.stderr.write(node.log_path.read_text() if node.log_path.exists() else "")
            raise


def _start(*servers):
    for server in servers:
        server.start()
    for server in servers:
        server.wait_until_ready()


def _synodctl(root, *arguments):
    return run(root.programs / "synodctl", f"--endpoints={root.balancer.client_address}", _AS_ROOT,
               *arguments)


def _write_versions(client, prefix, lease, user="root"):
    """Writes values of every size, and replaces and deletes some in every way."""
    def call(path, request):
        return client.call(path, request, user=user)

    def put(key, value, **fields):
        return {"key": encode(prefix + key), "value": encode(value), **fields}

    call("lease/grant", {"ID": lease, "TTL": LEASE_TTL_SECONDS})
    for size in (0, 10, 300, 5000):
        for letter in "ab":
            for name in ("kept", "deleted", "range"):
                call("kv/put", put(f"{name}/{size}", letter * size))
        call("kv/put", put(f"kept/{size}", "", ignore_value=True, lease=lease))
        call("kv/deleterange", {"key": encode(f"{prefix}deleted/{size}")})
    call("kv/deleterange", {"key": encode(prefix + "range/"),
                            "range_end": encode(prefix + "range0")})
    compare = {"key": encode(prefix + "kept/10"), "target": "VALUE", "value": encode("b" * 10)}
    call("kv/txn", {"compare": [compare], "success": [{"request_put": put("swapped", "yes")}]})


def _read_history(root):
    """Returns every version since the compaction, and the leases, users and shards."""
    client = Client(root.balancer)
    newest = client.call("kv/range", ALL_KEYS)["kvs"]
    keys = [encode(f"{prefix}/{phase}/{name}/{size}")
            for prefix in ("root", "shard") for phase in ("first", "state", "log")
            for name in ("kept", "deleted", "range") for size in (0, 10, 300, 5000)]
    # The times are left out, because a new leader dates the newest revisions.
    versions = [[[version["kv"], version.get("value_bytes")]
                 for version in client.call("store/history", {"key": key}).get("versions", [])]
                for key in keys]
    leases = [client.call("lease/timetolive", {**lease, "keys": True})
              for lease in client.call("lease/leases", {})["leases"]]
    return {
        "keys": newest,
        "versions": versions,
        "leases": {lease["ID"]: [lease["grantedTTL"], sorted(lease["keys"])] for lease in leases},
        "members": sorted(member["ID"] for member in
                          Client(root.nodes[0]).call("cluster/member/list", {})["members"]),
        "users": client.call("auth/user/list", {})["users"],
        "denied": client.try_call("kv/range", {"key": encode("shard/log/swapped")}, user="alice"),
    }


def create(programs, work):
    with _new_members(programs, work / "cluster") as (root, members):
        n1, n2, n3, shard = members
        # A new cluster stores values as its first version did, until it raises its version. That
        # takes a moment, and needs all members.
        _start(n1, n2, n3)
        n3.kill()
        n1.wait_until_ready()
        first = Client(n1)
        for prefix, lease in (("root/first/", 1), ("shard/first/", 2)):
            _write_versions(first, prefix, lease, user=None)
        first.call("kv/compaction", {"revision": 13}, user=None)
        if first.cluster_version() != 1:
            raise CheckError("the cluster has raised its version too early; try again")
        _start(n3, shard)
        wait_for("version 6", lambda: {Client(node).cluster_version() for node in members} == {6})
        enable_auth(first)
        _start(root.balancer)
        _synodctl(root, "shard", "add", "s1", f"--shard-endpoints=http://{shard.client_address}")
        _synodctl(root, "shard", "move", "shard/", "--to=s1", "--force")

        # Each member's state ends at another slot, and n3's log lacks the last writes.
        n3.stop()
        _start(n3)
        client = Client(root.balancer)
        for phase, lease, stopped in (("state", 3, [n1, shard]), ("log", 5, [n2])):
            _write_versions(client, f"root/{phase}/", lease)
            for node in stopped:
                node.stop()
                _start(node)
            if phase == "log":
                n3.kill()
            _write_versions(client, f"shard/{phase}/", lease + 1)
        client.put("root/last", "value")
        (work / "cluster/contents.json").write_text(json.dumps(_read_history(root)))
    for path in work.glob("cluster/*/state*/LOG*"):  # RocksDB's diagnostic output.
        path.unlink()
    for path in work.glob("cluster/*/log/segment-*"):  # Mostly preallocated space.
        run("fallocate", "--dig-holes", path)
    run("tar", "--create", "--xz", "--sparse", "--numeric-owner", "--owner=0", "--group=0",
        f"--file={_CLUSTER}", f"--directory={work}", "cluster")


def check_cluster(programs, work):
    extract(_CLUSTER, work)
    expected = json.loads((work / "cluster/contents.json").read_text())
    with _new_members(programs, work / "new") as (root, members):
        for node in members:
            _convert(programs, work / "cluster" / node.data_dir.name, node.data_dir)
        _start(*members)
        _start(root.balancer)
        _expect_same(_read_history(root), expected)

        # The members agree, also on their log digests, which they compare every 256 slots.
        client = Client(root.balancer)
        for number in range(300):
            client.put(f"root/new/{number}", "value")
        revision = client.put("shard/new", "value")["header"]["revision"]
        direct = [Client(node) for node in root.nodes]
        for member in direct:
            member.call("kv/range", {"key": encode("root/last")})
        last_put = direct[0].call("kv/range", {"key": encode("root/new/299")})["kvs"][0]
        hashes = {member.call("maintenance/hashkv", {"revision": last_put["mod_revision"]})["hash"]
                  for member in direct}
        _expect_same(len(hashes), 1)

        # The shard and the leases remain usable.
        client.call("kv/compaction", {"revision": revision})
        _synodctl(root, "shard", "move", "shard/", "--to=root", "--force")
        client.call("lease/revoke", {"ID": 6})
        for name, count in (("kept/10", None), ("swapped", "1")):
            response = client.call("kv/range", {"key": encode("shard/log/" + name)})
            _expect_same(response.get("count"), count)
        _expect_same(direct[0].call("maintenance/alarm", {}).get("alarms"), None)


def main():
    actions = {"member": check_member, "cluster": check_cluster, "create": create}
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("action", choices=actions)
    parser.add_argument("--programs", type=pathlib.Path, required=True,
                        help="directory with synod-node, synod-balancer and synodctl")
    parser.add_argument("--in-namespace", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.in_namespace:
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    elif arguments.action != "member":
        os.execvp("unshare", ["unshare", "--net", *sys.argv, "--in-namespace"])
    with tempfile.TemporaryDirectory() as work:
        try:
            actions[arguments.action](arguments.programs.resolve(), pathlib.Path(work))
        except CheckError as error:
            sys.exit(f"conversion.py: {error}")


if __name__ == "__main__":
    main()
