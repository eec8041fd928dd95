#!/usr/bin/env -S python3 -B
"""Creates and checks the snapshots and archives of each release in tests/upgrade/data.

    backups.py create --programs=DIR   adds the backups of the programs' release
    backups.py check --programs=DIR    checks that the programs restore those of every release
"""
import argparse
import json
import pathlib
import subprocess
import tempfile

from data_directory import (
    ALL_KEYS,
    DATA,
    LEASE_TTL_SECONDS,
    PASSWORDS,
    CheckError,
    enable_auth,
    new_node,
    run_node,
)
from launch.cluster import encode
from launch.process import TIMEOUT_SECONDS, wait_for
from release_1 import extract, run, try_run

_ARCHIVES = ("archive", "encrypted-archive")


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
    release = run(ctl, "--version").split()[1]
    files = work / "backups"
    files.mkdir()
    recipient = "--recipient=" + run(ctl, "backup", "keygen", files / "key").strip()

    def await_archives(revision):
        for name in _ARCHIVES:
            command = [ctl, "backup", "export", files / name, work / f"{name}-{revision}.db",
                       f"--rev={revision}", *_identity_flags(files, name)]
            wait_for(f"revision {revision} in {name}",
                     lambda command=command: try_run(*command).returncode == 0)

    with run_node(programs, work / "n1") as node:
        enable_auth(node)
        revision = _write_data(node, "base/", lease=10)
        as_root = [ctl, f"--endpoints={node.address}", f"--user=root:{PASSWORDS['root']}"]
        agents = [subprocess.Popen([*as_root, "backup", "run", files / name,
                                    "--upload-interval=1s", *flags])
                  for name, flags in zip(_ARCHIVES, ([], [recipient]), strict=True)]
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
        f"--file={DATA}/backups-{release}.tar.xz", f"--directory={work}", "backups")


def _identity_flags(files, name):
    return [f"--identity={files / 'key'}"] if name.startswith("encrypted") else []


def check_release(programs, work, backups):
    ctl = programs / "synodctl"
    extract(backups, work)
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
        print(f"{backups.name}, {name}: restored")


def check(programs, work):
    for backups in sorted(DATA.glob("backups-*.tar.xz")):
        (work / backups.name).mkdir()
        check_release(programs, work / backups.name, backups)


def main():
    actions = {"create": create, "check": check}
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("action", choices=actions)
    parser.add_argument("--programs", type=pathlib.Path, required=True)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as work:
        actions[arguments.action](arguments.programs, pathlib.Path(work))


if __name__ == "__main__":
    main()
