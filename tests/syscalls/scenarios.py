"""The scenarios of the sweep. Each prepares a cluster and runs one phase under the fault.

The sweep then restarts the affected members, starts the missing ones, and checks the result.
"""
import base64
import collections.abc
import contextlib
import dataclasses
import os
import random
import re
import shutil
import time

from trial import DATA, MEMBERS, Image, Trial, encode, identity_flags

BACKUP = DATA / "backup.db"
SCRUB = ["--scrub-interval=50ms"]
WAL_DIR = f"--wal-dir={DATA / 'wal'}"


def incompressible(size):
    """Returns a value for the JSON gateway."""
    return base64.b64encode(random.Random(size).randbytes(size)).decode()


def fill_log(trial, megabytes):
    """Logs values that are never applied."""
    put = {"request_put": {"key": encode("unused"), "value": incompressible(1_000_000)}}
    for _ in range(megabytes):
        trial.call("n1", "kv/txn", {"failure": [put]})


def find_bytes(member, pattern, text):
    """Returns the first file that contains `text`, and its offset there."""
    for path in sorted((DATA / member).glob(pattern)):
        with contextlib.suppress(FileNotFoundError), open(path, "rb") as file:
            if (offset := file.read(1 << 20).find(text.encode())) >= 0:
                return path, offset
    return None


def prepare_images():
    """Returns the files from which the scenarios start.

    The cluster is restored from a backup, so its oldest keys exist only in the state. Its members
    are killed, so the newest keys exist only in the log.
    """
    images = {}
    with Trial() as trial:
        trial.start(*MEMBERS)
        trial.write(20)
        trial.synodctl("snapshot", "save", BACKUP, "--endpoints=127.0.0.1:12379",
                       "--dial-timeout=60s")
        trial.kill(*MEMBERS)
        for member in MEMBERS:
            shutil.rmtree(DATA / member)
        images["backup"] = Image.save(trial.acknowledged)

        for member in MEMBERS:
            trial.synodctl("restore", BACKUP, "--", *identity_flags(member, MEMBERS))
        trial.start(*MEMBERS)
        trial.write(10)
        trial.read(*MEMBERS)
        trial.stop(*MEMBERS)

        trial.start(*MEMBERS)
        trial.write(10)
        trial.wait_for("the last write in every log", lambda: all(
            find_bytes(member, "log/*.log", max(trial.acknowledged)) for member in MEMBERS))
        trial.kill(*MEMBERS)
        images["cluster"] = Image.save(trial.acknowledged)

        trial.start(*MEMBERS)
        fill_log(trial, 15)
        trial.read(*MEMBERS)
        trial.stop(*MEMBERS)
        images["full segment"] = Image.save(trial.acknowledged)
    return images


def start_cluster(trial, flags=()):
    trial.start(*MEMBERS, flags=flags)
    trial.read(*MEMBERS)


def startup(trial):
    with trial.phase():
        start_cluster(trial)


def bootstrap(trial):
    with trial.phase():
        trial.start(*MEMBERS)
        trial.write(3)


def idle(trial):
    """Has the periodic operations, which the shorter scenarios reach only by chance."""
    start_cluster(trial)
    with trial.phase():
        end_time = time.monotonic() + 1.5
        trial.wait_for("the periodic operations", lambda: time.monotonic() > end_time)


def write(trial):
    start_cluster(trial)
    with trial.phase():
        trial.write(6)
        trial.read(*MEMBERS)


def new_segment(trial):
    start_cluster(trial)
    segments = set(DATA.glob("*/log/*.ids"))
    with trial.phase():
        fill_log(trial, 2)
        trial.write(3)
        trial.wait_for("new segments",
                       lambda: len(set(DATA.glob("*/log/*.ids")) - segments) >= len(MEMBERS))
        trial.write(3)


def flush(trial):
    start_cluster(trial)
    # Leave garbage in the value log, so that the defragmentation has to move values.
    for _ in range(2):
        trial.call("n1", "kv/put", {"key": encode("garbage"), "value": incompressible(5000)})
    # An attempt that timed out may have taken effect, so each one needs a new revision.
    trial.wait_for("the compaction", lambda: trial.request(
        "n1", "/v3/kv/compaction", {"revision": trial.write(3)}))
    trial.read(*MEMBERS)
    with trial.phase():
        trial.in_parallel(lambda member: trial.call(member, "maintenance/defragment", {}))
        trial.write(3)


def install_snapshot(trial):
    shutil.rmtree(DATA / "n3/state")
    trial.start("n1", "n2")
    trial.read("n1", "n2")
    with trial.phase(first_directory="snapshots|state-2"):
        trial.start("n3")
        trial.read("n3")
        trial.write(3)


def count_scrubs(trial, member):
    metrics = trial.wait_for("metrics", lambda: trial.request(member, "/metrics"))
    return int(re.search(r"^synod_scrub_passes_total (\d+)", metrics, re.M)[1])


def scrub(trial):
    start_cluster(trial, SCRUB)
    with trial.phase():
        # The first pass to end may have begun before the phase.
        targets = {member: count_scrubs(trial, member) + 2 for member in MEMBERS}
        for member in MEMBERS:
            trial.wait_for("a scrub", lambda m=member: count_scrubs(trial, m) >= targets[m], 0.2)


def flip_bit(path, offset):
    """Returns a function that reports whether the file has been repaired or removed."""
    with open(path, "r+b") as file:
        (original,) = os.pread(file.fileno(), 1, offset)
        os.pwrite(file.fileno(), bytes([original ^ 1]), offset)

    def is_repaired():
        with contextlib.suppress(FileNotFoundError), open(path, "rb") as file:
            return os.pread(file.fileno(), 1, offset) == bytes([original])
        return True
    return is_repaired


def repair(trial):
    trial.expects_damage = True
    start_cluster(trial, SCRUB)
    with trial.phase():
        checks = [flip_bit(*find_bytes("n1", "log/*.log", "value-035"))]
        for index, member in enumerate(MEMBERS):
            copy = DATA / member / "log/identity-copy"
            copy.unlink()
            checks += [copy.exists, flip_bit(DATA / member / "log/manifest-b", 0),
                       flip_bit(min((DATA / member).glob("state/*.sst")), 10),
                       flip_bit(*find_bytes(member, "state/values-*", f"value-00{2 * index + 1}"))]
        trial.read(*MEMBERS)
        trial.wait_for("the repairs", lambda: all(is_repaired() for is_repaired in checks))


def shutdown(trial):
    start_cluster(trial)
    trial.write(3)
    with trial.phase():
        trial.stop(*MEMBERS)
    trial.wait_for_exit(*MEMBERS)


def run_tool(trial, *arguments):
    """Repeats the command after a failure, without any cleanup. It then creates n1's directory."""
    trial.cluster = ["n1"]
    with trial.phase():
        has_succeeded = trial.synodctl(*arguments)
    if not has_succeeded:
        trial.repeat_synodctl()


def restore(trial):
    run_tool(trial, "restore", BACKUP, "--if-empty", "--", *identity_flags("n1", ["n1"]))


def restore_with_wal_dir(trial):
    run_tool(trial, "restore", BACKUP, "--if-empty", "--", *identity_flags("n1", ["n1"]), WAL_DIR)


def snapshot_restore(trial):
    run_tool(trial, "snapshot", "restore", BACKUP, *identity_flags("n1", ["n1"]))


def recover(trial):
    survivor = (DATA / "n1").rename(DATA / "survivor")
    run_tool(trial, "recover", survivor, f"--data-dir={DATA / 'n1'}")


def recover_to_snapshot(trial):
    survivor = (DATA / "n1").rename(DATA / "survivor")
    run_tool(trial, "recover", survivor, f"--snapshot={BACKUP}")
    trial.synodctl("snapshot", "restore", BACKUP, *identity_flags("n1", ["n1"]))


def force_new_cluster(trial):
    trial.cluster = ["n1"]
    with trial.phase():
        trial.start("n1", flags=["--force-new-cluster"])
        trial.read("n1")


def force_new_cluster_with_wal_dir(trial):
    log = DATA / "n1/log"
    log.symlink_to(log.rename(DATA / "wal"))
    force_new_cluster(trial)


@dataclasses.dataclass
class Scenario:
    run: collections.abc.Callable
    image: str | None
    # Earlier scenarios that run the same code. This one omits the operations that they have.
    extends: tuple = ()


SCENARIOS = {
    "startup": Scenario(startup, "cluster"),
    "bootstrap": Scenario(bootstrap, None, ("startup",)),
    "idle": Scenario(idle, "cluster"),
    "write": Scenario(write, "cluster", ("idle",)),
    "new-segment": Scenario(new_segment, "full segment", ("write",)),
    "flush": Scenario(flush, "cluster", ("write",)),
    "snapshot": Scenario(install_snapshot, "cluster"),
    "scrub": Scenario(scrub, "cluster", ("idle",)),
    "repair": Scenario(repair, "cluster", ("scrub", "flush", "new-segment")),
    "shutdown": Scenario(shutdown, "cluster"),
    "snapshot-restore": Scenario(snapshot_restore, "backup"),
    "restore": Scenario(restore, "backup"),
    "restore-wal-dir": Scenario(restore_with_wal_dir, "backup", ("restore",)),
    "recover": Scenario(recover, "cluster", ("restore",)),
    "recover-to-snapshot": Scenario(recover_to_snapshot, "cluster", ("recover",)),
    "force": Scenario(force_new_cluster, "cluster", ("recover", "bootstrap")),
    "force-wal-dir": Scenario(force_new_cluster_with_wal_dir, "cluster",
                              ("force", "restore-wal-dir")),
}
