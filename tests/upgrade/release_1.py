#!/usr/bin/env -S python3 -B
"""Checks what this release does with the files of Synod 1.x in tests/upgrade/data/release-1.

    release_1.py backups --programs=DIR       snapshots and archives must restore
    release_1.py directories --programs=DIR   data directories must be rejected and left untouched
    release_1.py create --programs=DIR        writes the backups, given the programs of 1.1.0
"""
import argparse
import hashlib
import json
import pathlib
import subprocess
import sys
import tempfile

from data_directory import (ALL_KEYS, DATA, LEASE_TTL_SECONDS, PASSWORDS, CheckError, enable_auth,
                            new_node, run_node)
from launch.cluster import encode
from launch.process import TIMEOUT_SECONDS, wait_for

FILES = DATA / "release-1"
_BACKUPS = FILES / "backups-1.1.0.tar.xz"
_ARCHIVES = ("archive", "encrypted-archive")


def try_run(*command):
    return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)


def run(*command):
    result = try_run(*command)
    if result.returncode != 0:
        raise CheckError(f"{command} failed: {result.stderr}")
    return result.stdout


def extract(archive, directory):
    run("tar", "--extract", "--no-same-owner", f"--file={archive}", f"--directory={directory}")


def _read_contents(node):
    """Returns what a restore preserves."""
    leases = [node.call("lease/timetolive", {**lease, "keys": True})
              for lease in node.call("lease/leases", {})["leases"]]
    return {
        "keys": node.call("kv/range", ALL_KEYS)["kvs"],
        "leases": {lease["ID"]: [lease["grantedTTL"], lease["keys"]] for lease in leases},
        "users": node.call("auth/user/list", {})["users"],
        "role": node.call("auth/role/get", {"role": "reader"})["perm"],
        "permitted": node.call("kv/range", {"key": encode("changes/small")}, user="alice")["kvs"],
        "denied": node.try_call("kv/range", ALL_KEYS, user="alice"),
        "anonymous": node.try_call("kv/range", ALL_KEYS, user=None),
    }


def _write_data(node, prefix, lease):
    """Returns the revision of the last write."""
    permission = {"permType": "READ", "key": encode(prefix + "small")}
    node.call("auth/role/grant", {"name": "reader", "perm": permission})
    node.call("lease/grant", {"ID": lease, "TTL": LEASE_TTL_SECONDS})
    node.put(prefix + "leased", "value", lease=lease)
    for key, value in (("small", "old"), ("small", "new"), ("large", "x" * 5000), ("deleted", "")):
        node.put(prefix + key, value)
    node.call("kv/deleterange", {"key": encode(prefix + "deleted")})
    return node.put(prefix + "empty", "")["header"]["revision"]


def create(programs, work):
    ctl = programs / "synodctl"
    files = work / "backups"
    files.mkdir()
    recipient = "--recipient=" + run(ctl, "backup", "keygen", files / "key").strip()

    def await_archives(revision):
        for name in _ARCHIVES:
            command = [ctl, "backup", "export", files / name, work / f"{name}-{revision}.db",
                       f"--revision={revision}", *_identity_flags(files, name)]
            wait_for(f"revision {revision} in {name}", lambda: try_run(*command).returncode == 0)

    with run_node(programs, work / "n1") as node:
        enable_auth(node)
        revision = _write_data(node, "base/", lease=10)
        as_root = [ctl, f"--endpoints={node.address}", f"--user=root:{PASSWORDS['root']}"]
        agents = [subprocess.Popen([*as_root, "backup", "run", files / name,
                                    "--upload-interval=1s", *flags])
                  for name, flags in zip(_ARCHIVES, ([], [recipient]))]
        try:
            await_archives(revision)
            await_archives(_write_data(node, "changes/", lease=20))
        finally:
            for agent in agents:
                agent.terminate()
                agent.wait(TIMEOUT_SECONDS)
        run(*as_root, "snapshot", "save", files / "snapshot")
        run(*as_root, "snapshot", "save", files / "encrypted-snapshot", recipient)
        (files / "contents.json").write_text(json.dumps(_read_contents(node), indent=1))
    run("tar", "--create", "--xz", "--numeric-owner", "--owner=0", "--group=0",
        f"--file={_BACKUPS}", f"--directory={work}", "backups")


def _identity_flags(files, name):
    return [f"--identity={files / 'key'}"] if name.startswith("encrypted") else []


def check_backups(programs, work):
    ctl = programs / "synodctl"
    extract(_BACKUPS, work)
    files = work / "backups"
    expected = json.loads((files / "contents.json").read_text())
    for name in ("snapshot", "encrypted-snapshot", *_ARCHIVES):
        source = [files / name, *_identity_flags(files, name)]
        if name in _ARCHIVES:
            run(ctl, "backup", "verify", *source)
            run(ctl, "backup", "export", *source, work / f"{name}.db")
            source = [work / f"{name}.db"]
        with new_node(programs, work / name) as member:
            run(ctl, "snapshot", "restore", *source, *member.identity_flags())
        with run_node(programs, work / name) as node:
            actual = _read_contents(node)
        if actual != expected:
            raise CheckError(f"{name} restores {actual}, expected {expected}")
        print(f"{name}: restored")


def fingerprint(directory):
    """The modification times of the directories also expose files that existed only briefly."""
    return {path: (path.lstat().st_mode, path.lstat().st_mtime_ns,
                   path.is_file() and hashlib.sha1(path.read_bytes()).digest())
            for path in directory.rglob("*")}


def _expect_rejections(programs, old, work, *node_flags):
    before = fingerprint(old)
    with new_node(programs, old / "n1") as member:
        node = [member.program, *member.default_flags(), *node_flags]
    recover = [programs / "synodctl", "recover", old / "n1"]
    for command in (node, [*node, "--force-new-cluster"], [*node, "--initial-cluster-state=auto"],
                    [*recover, f"--snapshot={work / 'recovered.db'}"],
                    [*recover, f"--data-dir={work / 'recovered'}"]):
        result = try_run(*command)
        steps = ("written by Synod 1.x", "synodctl convert")
        if result.returncode != 1 or not all(text in result.stderr for text in steps):
            raise CheckError(f"{command} exited with status {result.returncode}: {result.stderr}")
    if fingerprint(old) != before:
        raise CheckError(f"{old} was modified")


def check_directories(programs, work):
    for release in ("1.0.0", "1.1.0"):
        old = work / release
        old.mkdir()
        extract(FILES / f"directory-{release}.tar.xz", old)
        _expect_rejections(programs, old, work)
        wal = (old / "n1/log").rename(old / "wal")
        (old / "n1/log").symlink_to(wal)
        if (wal / "identity-copy").exists():
            (wal / "identity").write_text("damaged")  # The copy must suffice.
        _expect_rejections(programs, old, work, f"--wal-dir={wal}")
        print(f"directory of {release}: rejected and unchanged")


def main():
    actions = {"backups": check_backups, "directories": check_directories, "create": create}
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("action", choices=actions)
    parser.add_argument("--programs", type=pathlib.Path, required=True,
                        help="directory with synod-node and synodctl")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as work:
        try:
            actions[arguments.action](arguments.programs, pathlib.Path(work))
        except CheckError as error:
            sys.exit(f"release_1.py: {error}")


if __name__ == "__main__":
    main()
