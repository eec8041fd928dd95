#!/usr/bin/env python3
"""Checks that exit code 0 means that everything named was reached, checked and current.

Runs every command of synodctl and etcdctl through a balancer during each of several faults, and
with truncated input. The cluster has three members, and the shard s1 owns the prefix /s1.

    exit_codes_test.py BUILD_DIR [UNITTEST_ARGUMENT...]
"""
import dataclasses
import enum
import functools
import itertools
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys
import tarfile
import tempfile
import time
import unittest
from collections.abc import Callable, Iterator
from concurrent import futures
from typing import Any

from launch.cluster import Cluster
from launch.process import ROOT, TIMEOUT_SECONDS, wait_for

BUILD = pathlib.Path(sys.argv.pop(1)).resolve()
PROGRAMS = pathlib.Path(os.environ.get("SYNOD_E2E_BIN_DIR", BUILD / "bin"))
SYNODCTL = PROGRAMS / "synodctl"
ETCDCTL = ROOT / "build/clients/go/etcdctl"
BOTH = (SYNODCTL, ETCDCTL)
# Some commands retry throughout an outage. One that is still running by then has not succeeded.
FAILURE_SECONDS = 5
CONCURRENT_SUCCESSES = 8
CONCURRENT_FAILURES = 64  # These mostly wait.


class State(enum.IntEnum):
    """The columns of a row."""

    HEALTHY = 0
    DEAD_MEMBER = 1
    DEAD_SHARD = 2
    NO_QUORUM = 3
    NO_LOGIN = 4


@dataclasses.dataclass(frozen=True)
class Row:
    """A command line, in which {id} is unique. See ClusterTest.expand() for the other fields."""

    programs: tuple[pathlib.Path, ...] | pathlib.Path
    marks: str  # For each State, + if the command succeeds and - if it must not.
    line: str
    setup: str = ""  # Commands of synodctl, separated by semicolons, that run before the fault.
    stdin: str = ""
    until: str = ""  # The output that counts as the success of a command that never ends.

    def tools(self) -> tuple[pathlib.Path, ...]:
        return self.programs if isinstance(self.programs, tuple) else (self.programs,)


USER = "user add u{id}:secret"
ROLE = "role add r{id}"
KEY = "put /k{id} value"
SHARD_KEY = "put /s1/{id} value"

# The rows that do not disturb each other.
ROWS = [
    Row(BOTH, "+++--", "get /k"),
    Row(BOTH, "++++-", "get /k --consistency=s"),  # Asks for a value that may be stale.
    Row(BOTH, "++-+-", "get /s1/k"),
    Row(BOTH, "++---", "get / --prefix"),
    Row(BOTH, "+++--", KEY),
    Row(BOTH, "++-+-", SHARD_KEY),
    Row(BOTH, "+++--", "del /k{id}"),
    Row(BOTH, "++-+-", "del /s1/{id}"),
    Row(BOTH, "+++--", "txn", stdin="\nput /txn value\n\n\n"),
    Row(BOTH, "+++--", "watch /k{id} --rev={start}", setup=KEY, until="PUT"),
    Row(BOTH, "++-+-", "watch /s1/{id} --rev={start}", setup=SHARD_KEY, until="PUT"),
    Row(SYNODCTL, "+++--", "history /k"),
    Row(SYNODCTL, "++---", "history / --prefix"),
    Row(SYNODCTL, "++---", "du /"),
    Row(SYNODCTL, "+++--", "undo /k{id} --exact --to-revision={start} --apply", setup=KEY),
    Row(SYNODCTL, "++---", "undo / --to-revision={start} --allow-unordered"),
    Row(BOTH, "+++--", "lease grant 600"),
    Row(BOTH, "+++--", "lease list"),
    Row(BOTH, "+++--", "lease timetolive {lease}"),
    Row(BOTH, "++---", "lease timetolive {lease} --keys"),
    Row(BOTH, "+++--", "lease keep-alive {lease} --once"),
    Row(BOTH, "++---", "lease revoke {lease}"),
    Row(BOTH, "++---", "lock /s1/lock{id} -- true"),
    Row(BOTH, "++---", "elect /s1/election{id} candidate", until="candidate"),

    Row(BOTH, "+++--", "member list"),
    Row(SYNODCTL, "++-+-", "member list --shard=s1"),
    # These describe the endpoint, and the status lists what is absent in its errors.
    Row(BOTH, "++++-", "endpoint status"),
    Row(BOTH, "++---", "endpoint health"),
    Row(ETCDCTL, "+++--", "endpoint status --cluster"),
    Row(ETCDCTL, "++---", "endpoint health --cluster"),
    Row(SYNODCTL, "+----", "endpoint status --cluster"),
    Row(SYNODCTL, "+----", "endpoint health --cluster"),
    # These would reach one member.
    Row(BOTH, "-----", "defrag"),
    Row(BOTH, "-----", "endpoint hashkv"),
    Row(ETCDCTL, "-----", "defrag --cluster"),
    Row(ETCDCTL, "-----", "endpoint hashkv --cluster"),
    Row(SYNODCTL, "+----", "defrag --cluster"),
    Row(SYNODCTL, "+----", "endpoint hashkv --cluster"),
    Row(SYNODCTL, "+-+--", "endpoint hashkv --cluster --shard=root"),
    Row(BOTH, "++---", "alarm list"),
    Row(BOTH, "++---", "alarm disarm"),
    Row(ETCDCTL, "+++--", "downgrade validate 3.6"),
    Row(ETCDCTL, "-----", "downgrade enable 3.6"),
    Row(ETCDCTL, "+++--", "downgrade cancel"),
    Row(SYNODCTL, "+----", "paxos status"),
    Row(SYNODCTL, "+++--", "paxos trace --wait=100ms"),
    Row(SYNODCTL, "+----", "top -n1"),
    Row(SYNODCTL, "+----", "top -n1 --by=prefix"),
    Row(SYNODCTL, "+-+--", "cluster-version"),
    Row(SYNODCTL, "++---", "shard list"),
    Row(SYNODCTL, "+----", "shard move /dry --to=s1 --dry-run --observe=0"),
    Row(SYNODCTL, "-----", "shard abort /s1"),  # No move is running.

    Row(BOTH, "++---", "snapshot save {id}.db"),
    Row(SYNODCTL, "++---", "backup run archive{id}", until="base"),
    Row(SYNODCTL, "+++--", "backup detach"),

    Row(BOTH, "+++-+", "auth status"),
    Row(BOTH, "++---", USER),
    Row(BOTH, "++---", "user delete u{id}", setup=USER),
    Row(BOTH, "++---", "user passwd u{id} --interactive=false", setup=USER, stdin="other\n"),
    Row(BOTH, "++---", "user grant-role u{id} root", setup=USER),
    Row(BOTH, "++---", "user revoke-role u{id} root", setup=USER + "; user grant-role u{id} root"),
    Row(BOTH, "+++--", "user get root"),
    Row(BOTH, "+++--", "user list"),
    Row(BOTH, "++---", ROLE),
    Row(BOTH, "++---", "role delete r{id}", setup=ROLE),
    Row(BOTH, "++---", "role grant-permission r{id} read /k", setup=ROLE),
    Row(BOTH, "++---", "role revoke-permission r{id} /k",
        setup=ROLE + "; role grant-permission r{id} read /k"),
    Row(BOTH, "+++--", "role get root"),
    Row(BOTH, "+++--", "role list"),

    # These name only the balancer and the root.
    Row(SYNODCTL, "+++++", "lb status"),
    Row(SYNODCTL, "+++--", "lb policy performance"),
    Row(SYNODCTL, "++++-", "lb policy performance --local"),
    Row(SYNODCTL, "+++--", "lb weights n1=1"),
    Row(SYNODCTL, "+++--", "lb undrain n1"),
    Row(SYNODCTL, "+++--", "lb reset"),
    Row(SYNODCTL, "+++--", "lb history"),
    Row(SYNODCTL, "++++-", "lb route etcdserverpb.KV/Put"),
    Row(SYNODCTL, "-----", "lb apply /dev/null"),
    Row(SYNODCTL, "-----", "lb rollback"),
    Row(SYNODCTL, "-----", "lb forget unknown"),
    Row(SYNODCTL, "-----", "lb drain unknown"),
    Row(SYNODCTL, "-----", "lb adopt 3f2b8c1e-7a54-4d09-b6e3-91c0d5a8f742"),
]

# The rows that run one after another. Together, they leave the cluster as it was.
ORDERED_ROWS = [
    *(row for program in BOTH for row in [
        Row(program, "++---", "compaction {revision}"),
        Row(program, "+++--", "member add n4 --learner --peer-urls=http://127.0.0.1:1"),
        Row(program, "+++--", "member update {learner} --peer-urls=http://127.0.0.1:2"),
        Row(program, "-----", "member promote {learner}"),  # It has not started.
        Row(program, "+++--", "member remove {learner}"),
        Row(program, "+++--", "move-leader {leader}"),
        Row(program, "++---", "auth enable"),
        Row(program, "++---", "auth disable {login}"),
    ]),
    Row(SYNODCTL, "+++--", "member prune --keep=n1,n2,n3 --timeout=1s"),
    Row(SYNODCTL, "+++--", "cluster-version finalize"),
    Row(SYNODCTL, "++---", "shard add s1 --shard-endpoints={shard} --timeout=1s"),
    Row(SYNODCTL, "++---", "shard move /moved{id} --to=s1 --observe=0 --timeout=1s"),
    Row(SYNODCTL, "-----", "shard remove s1 --timeout=1s"),  # It owns keys.
]

# A busy machine can degrade the verdict for a while, so this row has a test of its own.
DOCTOR = Row(SYNODCTL, "+----", "doctor")

# Each command, and the file or directory that it reads. {input} is an intact or a truncated copy.
INPUT_ROWS = [
    ("snapshot status {input}", "snapshot"),
    ("snapshot restore {input} --data-dir={output}", "snapshot"),
    ("restore {input} -- --name=n1 --data-dir={output}", "snapshot"),
    ("migrate {input} --dry-run", "snapshot"),
    ("undo /k --exact --from={input}", "snapshot"),
    ("undo --plan={input}", "plan"),
    ("txn", "script"),
    ("backup list {input}", "archive"),
    ("backup verify {input}", "archive"),
    ("backup export {input} {output}", "archive"),
    ("restore {input} -- --name=n1 --data-dir={output}", "archive"),
    ("undo /k --exact --to-revision=3 --from={input}", "archive"),
    ("recover {input} --snapshot={output}", "member"),
    ("convert {input} --data-dir={output}", "old/n1"),
    *((f"tls {holder} new --dir={{input}}", "tls")
      for holder in ("member", "balancer", "client", "server")),
    ("tls renew --dir={input}", "tls"),
    ("tls revoke {input}/app.crt --dir={input}", "tls"),
]

# The commands that use neither a cluster nor an input, or only call it as the rows above do.
EXEMPT = {
    SYNODCTL: {"version", "help", "completion bash", "completion zsh", "completion fish", "tls ca",
               "backup keygen"},
    ETCDCTL: {"version", "help", "options", "completion", "check perf", "check datascale",
              "make-mirror"},
}


def output_of(*command: str | pathlib.Path) -> str:
    return subprocess.check_output(command, text=True, timeout=TIMEOUT_SECONDS)


def synodctl_commands(command: dict[str, Any]) -> Iterator[str]:
    if command["runnable"]:
        yield command["name"].removeprefix("synodctl ")
    for subcommand in command["commands"]:
        yield from synodctl_commands(subcommand)


def etcdctl_commands(*path: str) -> Iterator[str]:
    sections = re.findall(r"(?im)^[\w -]*commands:?\n((?:  .*\n)+)",
                          output_of(ETCDCTL, *path, "--help"))
    names = re.findall(r"(?m)^  (\S+)", "".join(sections))
    if not names:
        yield " ".join(path)
    for name in names:
        yield from etcdctl_commands(*path, name)


class TableTest(unittest.TestCase):
    def test_every_command_has_a_row(self) -> None:
        commands = {
            SYNODCTL: set(synodctl_commands(json.loads(output_of(SYNODCTL, "help", "-w", "json")))),
            ETCDCTL: set(etcdctl_commands()),
        }
        for program, names in commands.items():
            lines = [row.line for row in [*ROWS, *ORDERED_ROWS, DOCTOR] if program in row.tools()]
            lines += [line for line, _ in INPUT_ROWS if program == SYNODCTL]
            covered = {max((name for name in names if f"{line} ".startswith(f"{name} ")), key=len)
                       for line in lines}
            self.assertEqual(names - covered, EXEMPT[program])


@dataclasses.dataclass(frozen=True)
class Case:
    """A row for one program in one state."""

    row: Row
    program: pathlib.Path
    state: State
    fields: dict[str, str]

    @property
    def succeeds(self) -> bool:
        return self.row.marks[self.state] == "+"


class ClusterTestCase(unittest.TestCase):
    size = 3

    def setUp(self) -> None:
        self.cluster = self.enterContext(Cluster(PROGRAMS, size=self.size))
        self.directory = self.cluster.directory

    def command(self, program: pathlib.Path, line: str, timeout: str = "30s") -> list[str]:
        balancer = self.cluster.balancer
        admin = [f"--admin={balancer.admin_grpc_address}"] if program == SYNODCTL else []
        return [str(program), f"--endpoints={balancer.client_address}", *admin,
                f"--command-timeout={timeout}", *shlex.split(line)]

    def attempt(self, line: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run(self.command(SYNODCTL, line), input=stdin, capture_output=True,
                              text=True, cwd=self.directory, timeout=TIMEOUT_SECONDS, check=False)

    def ctl(self, line: str) -> str:
        result = self.attempt(line)
        self.assertEqual(result.returncode, 0, f"{line}: {result.stderr}")
        return result.stdout


class ClusterTest(ClusterTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.shard = self.enterContext(Cluster(PROGRAMS, size=1)).nodes[0]
        for node in [*self.cluster.nodes, self.shard]:
            node.flags += ["--bcrypt-cost=4", "--strict-reconfig-check=false"]
        self.cluster.balancer.flags.append("--backend-user=root:secret")
        self.shard.start()
        self.cluster.start()
        self.shard.wait_until_ready()
        for line in ["user add root:secret", "role add root", "user grant-role root root",
                     f"shard add s1 --shard-endpoints={self.shard.client_address}",
                     "shard move /s1 --to=s1 --observe=0", "put /k value", "put /s1/k value"]:
            self.ctl(line)
        self.ids = itertools.count()
        self.leader = ""
        self.problems: list[str] = []

    def revision(self) -> str:
        return str(json.loads(self.ctl("put /revision value -w json"))["header"]["revision"])

    def prepare(self, row: Row, state: State, start: str, program: pathlib.Path) -> Case:
        fields = {"id": str(next(self.ids)), "start": start}
        if "{lease}" in row.line:
            fields["lease"] = self.ctl("lease grant 600").split()[1]
            self.ctl(f"put /s1/leased{fields['id']} value --lease={fields['lease']}")
        for line in filter(None, row.setup.split(";")):
            self.ctl(line.format(**fields))
        return Case(row, program, state, fields)

    def expand(self, case: Case) -> str:
        """Fills in the fields that depend on earlier rows."""
        fields = case.fields | {
            "leader": self.leader, "learner": self.leader, "revision": case.fields["start"],
            "shard": self.shard.client_address,
            "login": "" if case.state == State.NO_LOGIN else "--user=root:secret"}
        if case.state not in (State.NO_QUORUM, State.NO_LOGIN):
            if "{revision}" in case.row.line:
                fields["revision"] = self.revision()
            if "{learner}" in case.row.line:
                members = self.ctl("member list")
                fields["learner"] = re.findall(r"(\w+), unstarted", members)[0]
        return case.row.line.format(**fields)

    def check(self, case: Case) -> None:
        line = self.expand(case)
        command = self.command(case.program, line, "30s" if case.succeeds else "1s")
        deadline = time.monotonic() + (TIMEOUT_SECONDS if case.succeeds else FAILURE_SECONDS)
        with (tempfile.NamedTemporaryFile(dir=self.directory) as log,
              subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log, text=True,
                               cwd=self.directory) as process):
            assert process.stdin is not None
            process.stdin.write(case.row.stdin)
            process.stdin.close()
            output = pathlib.Path(log.name).read_text

            def has_succeeded() -> bool:
                until = case.row.until
                return process.poll() == 0 or bool(until and re.search(until, output()))

            wait_for(line, lambda: process.poll() is not None or has_succeeded() or
                     time.monotonic() > deadline, timeout=2 * TIMEOUT_SECONDS, interval=0.02)
            if has_succeeded() != case.succeeds:
                self.problems.append(f"{case.state.name}: {case.program.name} {line}: exit code "
                                     f"{process.poll()}: {output()[:500]}")
            process.kill()

    def check_state(self, state: State, begin_fault: Callable[[], object]) -> None:
        start = self.revision()
        status = json.loads(self.ctl("endpoint status -w json"))
        self.leader = f"{status[0]['Status']['leader']:x}"
        with futures.ThreadPoolExecutor(CONCURRENT_SUCCESSES) as pool:
            prepared = [[pool.submit(self.prepare, row, state, start, program)
                         for row in rows for program in row.tools()]
                        for rows in (ROWS + [DOCTOR] * (state != State.HEALTHY), ORDERED_ROWS)]
        cases, ordered = ([future.result() for future in group] for group in prepared)
        begin_fault()

        if state in (State.NO_QUORUM, State.NO_LOGIN):  # Nothing can change, in any order.
            cases, ordered = cases + ordered, []
        for succeeds, threads in (True, CONCURRENT_SUCCESSES), (False, CONCURRENT_FAILURES):
            with futures.ThreadPoolExecutor(threads) as pool:
                list(pool.map(self.check, (case for case in cases if case.succeeds == succeeds)))
        for case in ordered:
            self.check(case)

    def await_verdict(self, pattern: str) -> None:
        wait_for(pattern, lambda: re.search(pattern, self.attempt("doctor").stdout))

    def await_recovery(self) -> None:
        wait_for("all members", lambda: self.attempt("endpoint health --cluster").returncode == 0
                 and self.attempt("alarm list").returncode == 0)

    def test_commands_succeed_only_if_they_reach_all_that_they_name(self) -> None:
        wait_for("a healthy verdict", lambda: self.attempt(DOCTOR.line).returncode == 0)
        self.check_state(State.HEALTHY, lambda: None)

        self.check_state(State.NO_LOGIN, functools.partial(self.ctl, "auth enable"))
        self.ctl("auth disable --user=root:secret")

        follower = self.cluster.followers()[0]

        def kill_follower() -> None:
            follower.kill()
            self.await_verdict(f"{follower.name} down")

        self.check_state(State.DEAD_MEMBER, kill_follower)
        follower.start()
        self.await_recovery()

        self.check_state(State.DEAD_SHARD, self.shard.kill)
        self.shard.start()
        self.await_recovery()

        def kill_majority() -> None:
            survivor, *others = [*self.cluster.followers(), self.cluster.leader()]
            for node in others:
                node.kill()
            wait_for("the loss of the leader",
                     lambda: survivor.metrics()["etcd_server_has_leader"].sum() == 0)

        self.check_state(State.NO_QUORUM, kill_majority)
        self.assertFalse(self.problems, "\n" + "\n".join(self.problems))


class TruncatedInputTest(ClusterTestCase):
    size = 1

    def create_inputs(self) -> None:
        self.cluster.start()
        for line in ["put /k value", "put /k other", "snapshot save snapshot",
                     "undo /k --exact --to-revision=2 --save-plan=plan", "tls ca --dir=tls",
                     "tls client app --dir=tls", "snapshot restore snapshot --data-dir=member"]:
            self.ctl(line)
        self.cluster.start_backup_agent()
        wait_for("a base", lambda: self.attempt("backup verify archive").returncode == 0)
        self.cluster.agents[0].stop()
        (self.directory / "script").write_text("\nput /k a-value-whose-first-half-is-valid\n")
        with tarfile.open(ROOT / "tests/upgrade/data/release-1/directory-1.1.0.tar.xz") as old:
            old.extractall(self.directory / "old", filter="data")

    def exit_code(self, line: str, name: str, is_truncated: bool) -> int:
        source = self.directory / name
        work = pathlib.Path(tempfile.mkdtemp(dir=self.directory))
        copy = work / "input"
        (shutil.copytree if source.is_dir() else shutil.copy)(source, copy)
        for path in [copy, *copy.rglob("*")]:
            if is_truncated and path.is_file():
                os.truncate(path, path.stat().st_size // 2)
        stdin = copy.read_text() if name == "script" else ""
        return self.attempt(line.format(input=copy, output=work / "output"), stdin).returncode

    def test_commands_reject_truncated_input_without_blaming_a_server(self) -> None:
        self.create_inputs()
        with futures.ThreadPoolExecutor(CONCURRENT_SUCCESSES) as pool:
            codes = {row: [pool.submit(self.exit_code, *row, is_truncated)
                           for is_truncated in (False, True)] for row in INPUT_ROWS}
        for row, (intact, truncated) in codes.items():
            with self.subTest(row):
                self.assertEqual(intact.result(), 0)
                self.assertIn(truncated.result(), (1, 3))


if __name__ == "__main__":
    unittest.main()
