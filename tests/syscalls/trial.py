"""One run of a scenario: its processes, its fault, and the checks that follow the fault.

Each process of the sweep has its own network and its own file system in memory. All trials
therefore use the same ports and paths, and start from copies of the same data directories.
"""
import base64
import collections
import concurrent.futures
import contextlib
import ctypes
import dataclasses
import errno
import fcntl
import functools
import http.client
import json
import os
import pathlib
import re
import select
import shutil
import socket
import struct
import subprocess
import threading
import time

import injector

VOLUME = pathlib.Path("/dev/shm")
DATA = VOLUME / "data"  # Faults affect only the files in this directory.
MEMBERS = ("n1", "n2", "n3")
FAULT_SECONDS = 1  # Five election timeouts. The time that a node takes to start does not count.
POLL_SECONDS = 0.02

# Substitutions that turn a path into a kind of file.
KIND_RULES = [
    (r".*synod-recovery-\w+", "work"),
    (r"^n\d", "member"),
    (r"^wal", "member/log"),
    (r"(?<=manifest)-[ab]|(?<=identity)-copy|(?<=backup)-\w{6}", ""),
    (r"[0-9a-f]{16}|(?<!state-)\d+", "N"),
    # The scenario `snapshot-restore` has each of these files, outside of a temporary directory.
    (r"^(work/new/(state|log\.tmp))/.*", r"\1/any"),
    # One loop links, copies or moves all files of these directories.
    (r"(-pinned|-log|log/pre-recovery|-recovery/log|new/log|snapshots/[^/]+)/.*", r"\1/any"),
]
# The results of these operations only tune RocksDB, so the kind of file does not matter.
HINTS = ("fstatfs", "prefetch")

DAMAGE_CLAIM = re.compile(r"corrupt(?!-check)|damaged(?!-values)|data.?loss|"
                          r"(?<!connection )(?<!alone are )\blost\b|"
                          r"must not vote|missing|does not exist|not empty|another process", re.I)
# Paths, and the gRPC code of every failed read. The message after the code is checked.
NO_CLAIM = re.compile(r"/\S*(damaged|DAMAGED)\S*|code=DATA_LOSS")
SPACE_CLAIM = re.compile(r"NOSPACE|disk is full|free up space|space exceeded")
OTHER_ERRORS = (errno.ENOENT, errno.ENOTDIR, errno.EEXIST, errno.ENOTEMPTY, errno.EBADF)


class Violation(Exception):
    """The programs have behaved incorrectly."""


class FaultEnded(Exception):
    """Ends a phase that the fault keeps from completing."""


def isolate():
    """Gives this process its own loopback interface, and an empty file system at VOLUME."""
    new_mounts, new_network, set_interface_flags, up = 0x20000, 0x40000000, 0x8914, 1
    if ctypes.CDLL(None, use_errno=True).unshare(new_mounts | new_network) != 0:
        raise OSError(ctypes.get_errno(), "cannot create namespaces")
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    # A small volume selects the smallest log segments.
    mount = ["mount", "-t", "tmpfs", "sweep", VOLUME, "-o"]
    if subprocess.run([*mount, "size=1500m,huge=within_size"], capture_output=True,
                      check=False).returncode:
        subprocess.run([*mount, "size=1500m"], check=True)  # Slower, but needs no huge pages.
    with socket.socket() as control:
        fcntl.ioctl(control, set_interface_flags, struct.pack("16sH22x", b"lo", up))


@functools.cache
def file_kind(path):
    """Names a file without the parts that vary, or returns None if it is not under DATA."""
    if not path.startswith(f"{DATA}/"):
        return None
    kind = path.removeprefix(f"{DATA}/")
    for pattern, replacement in KIND_RULES:
        kind = re.sub(pattern, replacement, kind)
    return kind


@dataclasses.dataclass(frozen=True)
class Case:
    """Fails the `call`th call of an operation on a kind of file, counted for each process."""
    scenario: str
    operation: str
    kind: str
    error_class: str
    duration: str  # "once" or "lasting".
    scope: str  # "one" member, which is the first to make the call, or "all".
    call: int

    def __str__(self):
        return ":".join(map(str, dataclasses.astuple(self)))

    @staticmethod
    def parse(name):
        *fields, call = name.split(":")
        return Case(*fields, int(call))

    @property
    def error(self):
        return injector.ERRORS[self.operation][self.error_class]


@dataclasses.dataclass
class Image:
    """The files under DATA, and the writes that were acknowledged when they were saved."""
    files: dict  # Maps a path to None (directory), a link's target, or a size and leading bytes.
    acknowledged: dict

    @staticmethod
    def save(acknowledged):
        files = {}
        for path in sorted(DATA.rglob("*")):
            if path.is_symlink():
                files[path] = path.readlink()
            elif path.is_dir():
                files[path] = None
            else:
                files[path] = (path.stat().st_size, path.read_bytes().rstrip(b"\0"))
        return Image(files, dict(acknowledged))

    def load(self):
        for path, contents in self.files.items():
            if contents is None:
                path.mkdir(0o700)
            elif isinstance(contents, pathlib.Path):
                path.symlink_to(contents)
            else:
                path.write_bytes(contents[1])
                os.truncate(path, contents[0])
        return dict(self.acknowledged)


def encode(data):
    return base64.b64encode(data.encode()).decode()


def client_port(member):
    return int(member[1:]) * 10000 + 2379


def peer_url(member):
    return f"http://127.0.0.1:{client_port(member) + 1}"


def identity_flags(member, cluster):
    """Returns the flags that a node shares with a restore."""
    return [f"--name={member}", f"--data-dir={DATA / member}",
            f"--initial-advertise-peer-urls={peer_url(member)}",
            "--initial-cluster=" + ",".join(f"{name}={peer_url(name)}" for name in cluster)]


class Trial:
    """Without a case, nothing fails and `calls` records every file operation of the phase."""

    programs = None  # The directory of the programs.
    timeout_seconds = 60

    def __init__(self, case=None):
        self.case = case
        self.cluster = MEMBERS
        self.acknowledged = {}
        self.expects_damage = False  # Whether the scenario really damages files.
        self.calls = collections.defaultdict(collections.Counter)  # By operation, then process.
        self.victims = collections.Counter()  # The number of failed calls of each process.
        self._fault_time = None  # The time from which FAULT_SECONDS count.
        self._processes = {}
        self._commands = {}
        self._wrong_exits = []
        self._client_errors = collections.Counter()
        self._is_in_phase = False
        self._is_over = False
        self._has_restarted = False
        self._first_directory = None
        self._lock = threading.Lock()

    def __enter__(self):
        for directory in (DATA, VOLUME / "logs"):
            shutil.rmtree(directory, ignore_errors=True)
            directory.mkdir()
        return self

    def __exit__(self, *_):
        self.kill(*self._processes)

    # The fault.

    @contextlib.contextmanager
    def phase(self, first_directory=None):
        """Applies the fault within the block, or from the creation of a matching directory on."""
        self._first_directory = first_directory
        self._is_in_phase = True
        with contextlib.suppress(FaultEnded):
            yield
        with self._lock:
            self._is_in_phase = False
            self._is_over = True

    def _decide(self, process, operation, path):
        kind = file_kind(path)
        with self._lock:
            if kind is None or not self._is_in_phase:
                return 0
            if self._first_directory:
                if operation != "mkdir" or not re.search(self._first_directory, kind):
                    return 0
                self._first_directory = None
            if operation in HINTS:
                kind = "any"
            counts = self.calls[operation, kind]
            counts[process] += 1
            case = self.case
            if case is None or (operation, kind) != (case.operation, case.kind):
                return 0
            if process in self.victims:
                if case.duration == "once":
                    return 0
            elif counts[process] < case.call or (case.scope == "one" and self.victims):
                return 0
            else:
                self._fault_time = time.monotonic()
                self._log(process, "(the fault begins)")
            self.victims[process] += 1
            return case.error

    def _is_starting(self, name):
        return self.is_running(name) and " serving " not in self.output(name)

    def _check_time(self, deadline, description):
        with self._lock:
            victims = list(self.victims) if self._is_in_phase else []
        if victims:
            affected = victims if self.case.scope == "one" else list(self._processes)
            # The fault outlasts the retries of a starting node, so that the node has to act on it.
            if any(map(self._is_starting, victims)):
                self._fault_time = time.monotonic()
            if (not any(map(self.is_running, affected))
                    or time.monotonic() > self._fault_time + FAULT_SECONDS):
                raise FaultEnded
        if time.monotonic() > deadline:
            raise Violation(f"timed out waiting for {description}")

    def wait_for(self, description, condition, interval=POLL_SECONDS):
        """Returns the first true result of `condition`."""
        deadline = time.monotonic() + self.timeout_seconds
        while not (result := condition()):
            for name, process in self._processes.items():
                if process.poll() and (self._has_restarted or name not in self.victims):
                    raise Violation(f"{name} exited: {self.output(name).splitlines()[-1:]}")
            self._check_time(deadline, description)
            time.sleep(interval)
        return result

    # Processes.

    def _log(self, name, line):
        with open(VOLUME / "logs" / name, "a") as log:
            print(line, file=log)

    def _spawn(self, name, command):
        self._commands[name] = command
        self._log(name, "(the process starts)")
        with open(VOLUME / "logs" / name, "a") as log:
            options = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log, "env": {}}
            if self._is_over:
                self._processes[name] = subprocess.Popen(command, **options)
                return
            operations = {self.case.operation, "mkdir"} if self.case else set(injector.ERRORS)
            self._processes[name] = injector.spawn(
                command, operations, functools.partial(self._decide, name), **options)

    def start(self, *members, flags=()):
        for member in members:
            self._spawn(member, [
                self.programs / "synod-node", *identity_flags(member, self.cluster),
                f"--listen-client-urls=http://127.0.0.1:{client_port(member)}",
                f"--listen-peer-urls={peer_url(member)}", "--heartbeat-interval=40ms",
                "--election-timeout=200ms", *flags])

    def repeat_synodctl(self):
        """Repeats a failed command. It may report that the first run has done its work."""
        subprocess.run(self._commands["synodctl"], capture_output=True, env={},
                       timeout=self.timeout_seconds, check=False)

    def synodctl(self, *arguments):
        """Runs the tool to its end, and returns whether it has succeeded."""
        self._spawn("synodctl", [self.programs / "synodctl", *arguments])
        self._processes["synodctl"].wait(self.timeout_seconds)
        self._check_exit("synodctl")
        return self._processes.pop("synodctl").returncode == 0

    def is_running(self, name):
        return name in self._processes and self._processes[name].poll() is None

    def stop(self, *members):
        for member in members:
            self._processes[member].terminate()
        self.wait_for_exit(*members)

    def wait_for_exit(self, *members):
        self.wait_for("a shutdown", lambda: not any(map(self.is_running, members)))

    def kill(self, *names):
        for name in names:
            self._processes[name].kill()
        for name in names:
            self._processes.pop(name).wait()

    def output(self, name):
        return (VOLUME / "logs" / name).read_text(errors="replace")

    def outputs(self):
        outputs = {name: self.output(name) for name in sorted(os.listdir(VOLUME / "logs"))}
        return outputs | {"client": "".join(self._client_errors)}

    # Clients.

    def request(self, member, path, body=None):
        """Returns the body of a successful response, or None."""
        head = f"{'GET' if body is None else 'POST'} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\n"
        body = "" if body is None else json.dumps(body)
        head += f"Connection: close\r\nContent-Length: {len(body)}\r\n\r\n"
        deadline = time.monotonic() + self.timeout_seconds
        try:
            with socket.socket() as connection:
                connection.settimeout(self.timeout_seconds)
                connection.connect(("127.0.0.1", client_port(member)))
                connection.sendall((head + body).encode())
                while not select.select([connection], [], [], POLL_SECONDS)[0]:
                    self._check_time(deadline, f"{path} on {member}")
                response = http.client.HTTPResponse(connection)
                response.begin()
                text = response.read().decode()
        except (OSError, http.client.HTTPException):
            return None
        if response.status == http.HTTPStatus.OK:
            return text
        self._client_errors[f"{member} {path} {text.strip()}\n"] += 1
        return None

    def call(self, member, method, body):
        """Repeats a call of the JSON gateway until it succeeds."""
        return json.loads(self.wait_for(
            f"{method} on {member}", lambda: self.request(member, f"/v3/{method}", body)))

    def in_parallel(self, action):
        """Runs `action` for all members at once."""
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(action, self.cluster))

    def write(self, count):
        """Puts new keys through all members, and returns the last revision."""
        for _ in range(count):
            number = len(self.acknowledged)
            # Only the longer values are read from the value log.
            key, value = f"key-{number:03}", f"value-{number:03}" + "." * (number % 2 * 300)
            response = self.call(self.cluster[number % len(self.cluster)], "kv/put",
                                 {"key": encode(key), "value": encode(value)})
            self.acknowledged[key] = value
        return response["header"]["revision"]

    def read(self, *members):
        """Checks that each member serves every acknowledged write."""
        for member in members:
            response = self.call(member, "kv/range", {"key": encode("k"), "range_end": encode("l")})
            stored = {pair["key"]: pair.get("value") for pair in response.get("kvs", [])}
            lost = [key for key, value in self.acknowledged.items()
                    if stored.get(encode(key)) != encode(value)]
            if lost:
                raise Violation(f"{member} lacks {len(lost)} of {len(self.acknowledged)} writes")

    # Checks.

    def _check_exit(self, name):
        """Records a wrong exit. It is reported last, because a lost write is more important."""
        status = self._processes[name].poll()
        last_line = self.output(name).splitlines()[-1:]
        if status < 0:
            self._wrong_exits.append(f"{name} crashed with signal {-status}: {last_line}")
        elif status and (name not in self.victims
                         or os.strerror(self.case.error) not in self.output(name)):
            self._wrong_exits.append(f"{name} exited without naming the cause: {last_line}")

    def _check_messages(self):
        error = self.case.error if self.case else 0
        for name, output in self.outputs().items():
            has_named_cause = False
            for line in output.splitlines():
                line = NO_CLAIM.sub("", line)
                names_cause = os.strerror(error) in line
                has_named_cause |= names_cause
                # A file that the device cannot read is repaired like a damaged one. Later lines
                # about that repair need not repeat the error, but must not claim wrong bytes.
                may_be_damaged = self.expects_damage or (error == errno.EIO and (
                    names_cause or (has_named_cause and "corrupt" not in line)))
                if ((DAMAGE_CLAIM.search(line) and not may_be_damaged)
                        or (SPACE_CLAIM.search(line) and error != errno.ENOSPC)
                        or (any(os.strerror(other) in line for other in OTHER_ERRORS)
                            and not self.expects_damage and not names_cause)):
                    raise Violation(f"{name} named a wrong cause: {line}")

    def _try_write(self):
        if self.request("n1", "/v3/kv/put", {"key": encode("last")}):
            return True
        # As with etcd, the operator disarms this alarm once the disk has space again.
        if self.case and self.case.error == errno.ENOSPC:
            for alarm in self.call("n1", "maintenance/alarm", {}).get("alarms", []):
                if alarm["alarm"] == "NOSPACE":
                    self.call("n1", "maintenance/alarm", alarm | {"action": "DEACTIVATE"})
        return False

    def restart_and_check(self):
        """Restarts the members that the fault has affected, and checks the whole trial."""
        ended = [name for name in self._processes if not self.is_running(name)]
        for name in ended:
            self._check_exit(name)
        restarted = {*ended, *self.victims} & set(self._processes)
        self.kill(*restarted)
        for member in self.cluster:
            if member in restarted:
                self._spawn(member, self._commands[member])
            elif member not in self._processes:
                self.start(member)
        self._has_restarted = True
        self.read(*self.cluster)
        self.wait_for("a write", self._try_write)
        if self._wrong_exits:
            raise Violation(self._wrong_exits[0])
        self._check_messages()
