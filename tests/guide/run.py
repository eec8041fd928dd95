#!/usr/bin/env -S python3 -B
"""Runs the commands in a page of the documentation and compares their output with the page."""
import argparse
import contextlib
import functools
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time

import booted
import checkout
import machines
import page

_SKIPPED = 77  # See synod_command_test in cmake/SynodTesting.cmake.
_RETRY_TIMEOUT_SECONDS = 60
_RETRY_INTERVAL_SECONDS = 0.1


def _run_step(step, cluster, verbose):
    """Runs the step on all of its machines at the same time. Raises PageError on a mismatch."""
    pending = [cluster[host] for host in step.hosts]
    started = time.monotonic()
    while True:
        for machine in pending:
            machine.start(step.command)
        results = {machine: machine.wait() for machine in pending}
        pending = [machine for machine in pending if not step.accepts(*results[machine])]
        elapsed = time.monotonic() - started
        if not pending or "retry" not in step.options or elapsed > _RETRY_TIMEOUT_SECONDS:
            break
        time.sleep(_RETRY_INTERVAL_SECONDS)
    if pending:
        status, output = results[pending[0]]
        expected = "".join(line + "\n" for line in step.expected)
        outcome = "failure" if "fails" in step.options else "success"
        raise page.PageError(f"{pending[0].host}# {step.command}\n"
                             f"--- expected {outcome} and this output:\n{expected}"
                             f"--- got exit status {status} and this output:\n{output}")
    if verbose:
        print(f"[{elapsed:.1f} s] {','.join(step.hosts)}# {step.command}")
        for line in results.popitem()[1][1].splitlines():
            print(line, flush=True)


def _run_steps(steps, new_machine, verbose):
    cluster = {}
    for step in steps:
        for host in step.hosts:
            if host not in cluster:
                cluster[host] = new_machine(host)
        try:
            _run_step(step, cluster, verbose)
        except page.PageError as error:
            print(*(machine.logs() for machine in cluster.values()), sep="", end="")
            raise page.PageError(f"{step.location}: {error}") from None
    print(f"{len(steps)} commands passed")


def _restart_in_namespaces():
    """Runs this program as process 1 of a new PID namespace, whose exit stops all processes."""
    unshare = ["unshare", "--net", "--mount", "--pid", "--mount-proc", "--kill-child"]
    if os.geteuid() != 0:
        unshare.append("--map-root-user")
    probe = subprocess.run([*unshare, "true"], stderr=subprocess.PIPE, text=True, check=False)
    if probe.returncode != 0:
        print(f"skipped: the guide's tests need Linux namespaces: {probe.stderr}", end="")
        return _SKIPPED
    with tempfile.TemporaryDirectory(prefix="synod-guide-") as scratch:
        return subprocess.call(["setpriv", "--pdeathsig=KILL", *unshare, sys.executable, "-B",
                                *sys.argv, f"--scratch={scratch}"])


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("page", help="a Markdown file")
    parser.add_argument("--programs", type=pathlib.Path, help="the directory that holds synod-node",
                        default=page.REPOSITORY / "build/release/bin")
    parser.add_argument("--root", help="boot systemd from this Debian root instead of simulating "
                        "the machines; absolute paths of overlay layers, separated by colons")
    parser.add_argument("--checkout", action="store_true",
                        help="run the page in a copy of the repository, as the examples require")
    parser.add_argument("--needs", metavar="PROGRAM", help="skip the page if PROGRAM is missing")
    parser.add_argument("-v", "--verbose", action="store_true", help="print commands and output")
    parser.add_argument("--scratch", type=pathlib.Path, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    path = f"{os.environ['PATH']}:{page.REPOSITORY}/build/clients/go"
    if arguments.needs and not shutil.which(arguments.needs, path=path):
        print(f"skipped: {arguments.needs} is missing; see tests/clients/install.sh")
        return _SKIPPED
    try:
        if not arguments.scratch:
            return _restart_in_namespaces()
        steps = page.parse(arguments.page)
        os.umask(0o022)
        machines.prepare(arguments.scratch, arguments.programs.resolve())
        with contextlib.ExitStack() as cleanup:
            new_machine = machines.Machine
            if arguments.root:
                booted.prepare(arguments.root)
                new_machine = functools.partial(booted.BootedMachine, cleanup=cleanup)
            elif arguments.checkout:
                new_machine = functools.partial(checkout.CheckoutMachine, path=path)
            _run_steps(steps, new_machine, arguments.verbose)
    except (page.PageError, OSError) as error:
        print(error)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
