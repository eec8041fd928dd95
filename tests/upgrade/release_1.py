#!/usr/bin/env -S python3 -B
"""Checks that the data directories of Synod 1.x are rejected and left untouched."""
import argparse
import hashlib
import pathlib
import subprocess
import sys
import tempfile

from data_directory import DATA, CheckError, new_node
from launch.process import TIMEOUT_SECONDS

FILES = DATA / "release-1"


def try_run(*command):
    return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)


def run(*command):
    result = try_run(*command)
    if result.returncode != 0:
        raise CheckError(f"{command} failed: {result.stderr}")
    return result.stdout


def extract(archive, directory):
    run("tar", "--extract", "--no-same-owner", f"--file={archive}", f"--directory={directory}")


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
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--programs", type=pathlib.Path, required=True,
                        help="directory with synod-node and synodctl")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as work:
        try:
            check_directories(arguments.programs, pathlib.Path(work))
        except CheckError as error:
            sys.exit(f"release_1.py: {error}")


if __name__ == "__main__":
    main()
