"""Provides the machine for the README and the examples: a shell in a clone of the repository.

The clone is a temporary copy in which the programs are already built. Unlike the machines of the
operator's guide, the shell has the caller's toolchains and their caches. Its network has only a
loopback interface, so a page can use the default ports.
"""
import os
import shutil

from machines import ROOT, Machine, shell
from page import GUIDE_TESTS, REPOSITORY

_CLONE = ROOT / "synod"
_INHERITED_VARIABLES = ("HOME", "XDG_CACHE_HOME", "GOCACHE", "GOFLAGS", "GOMODCACHE", "GOPATH")


def _create_clone():
    generated = shutil.ignore_patterns(*(REPOSITORY / "examples/.gitignore").read_text().split())
    for directory in ("deploy", "examples", "protos"):
        shutil.copytree(REPOSITORY / directory, _CLONE / directory, ignore=generated)
    for script in ("deploy/packages.sh", "deploy/build.sh"):  # tests/run.sh has run these.
        (_CLONE / script).write_text("#!/bin/bash\n")
    (_CLONE / "build/release").mkdir(parents=True)
    (_CLONE / "build/release/bin").symlink_to(ROOT / "programs")


class CheckoutMachine(Machine):
    """A shell that starts in the root of the clone and finds programs in `path`."""

    command_timeout_seconds = 600  # Some commands compile an example.

    def __init__(self, host, path):
        self._path = f"{GUIDE_TESTS}/bin:{path}"
        super().__init__(host)

    def _create(self):
        _create_clone()
        shell("ip link set lo up")
        env = [f"{name}={os.environ[name]}" for name in _INHERITED_VARIABLES if name in os.environ]
        self._open_shell(["env", *env], self._path, f"cd {_CLONE}")

    def _log_files(self):
        return _CLONE.glob("build/local/*.log")
