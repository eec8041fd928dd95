"""Machines that boot systemd from a Debian root file system, for run.py --root. Requires root.

Each machine is a systemd-nspawn container with a private overlay of the root file system.
"""
import contextlib
import os
import pathlib
import re
import signal
import socket
import subprocess

from machines import ADDRESSES, ROOT, Machine, hosts_file, shell
from page import PageError

_BOOT_TIMEOUT_SECONDS = 120


def prepare(layers):
    """Mounts the file system of every machine. `layers` lists overlay layers, topmost first."""
    for host in ADDRESSES:
        shell(f"""
            cd {ROOT}
            mkdir -p overlays/{host}/{{upper,work}}
            mount -t overlay overlay {host} \\
              -o 'lowerdir={layers},upperdir=overlays/{host}/upper,workdir=overlays/{host}/work'
            echo '{hosts_file()}' > {host}/etc/hosts
            echo {host} > {host}/etc/hostname""")


def _create_cgroups(name):
    """Creates a child of this process's cgroup in each hierarchy that systemd manages."""
    lines = pathlib.Path("/proc/self/cgroup").read_text(encoding="utf-8").splitlines()
    paths = dict(line.split(":", 2)[1:] for line in lines)
    mounts = {"": ""} if len(paths) == 1 else {"name=systemd": "/systemd", "": "/unified"}
    cgroups = [pathlib.Path(f"/sys/fs/cgroup{mount}{paths[controller]}/{name}")
               for controller, mount in mounts.items() if controller in paths]
    for cgroup in cgroups:
        cgroup.mkdir()
    return cgroups


class BootedMachine(Machine):
    """A root shell in a container. `cleanup` is an ExitStack that powers the container off."""

    def __init__(self, host, cleanup):
        self._cleanup = cleanup
        super().__init__(host)

    def _create(self):
        init = self._boot()
        shell(f"""
            ip link add name {self.host} up master guide type veth peer name eth0 netns {init}
            nsenter --target {init} --net ip link set eth0 up
            nsenter --target {init} --net ip address add {ADDRESSES[self.host]}/24 dev eth0""")
        # The stand-ins come last, so they replace only the programs that are not installed.
        path = f"{os.environ['PATH']}:{ROOT}/source/tests/guide/bin"
        self._open_shell(["nsenter", "--target", str(init), "--all"], path, "cd /root")

    def _boot(self):
        """Starts the container and returns the ID of its process 1 when it has booted."""
        cgroups = _create_cgroups(f"synod-guide-{self.host}-{os.urandom(4).hex()}")
        self._cleanup.callback(subprocess.call,
                               ["find", *cgroups, "-depth", "-type", "d", "-delete"])
        notifications = self._cleanup.enter_context(
            socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        notifications.bind(f"\0boot/{self.host}")
        notifications.settimeout(_BOOT_TIMEOUT_SECONDS)
        console = ROOT / f"overlays/{self.host}/console.log"

        def enter_cgroups():
            for cgroup in cgroups:
                (cgroup / "cgroup.procs").write_text("0", encoding="utf-8")

        with open(console, "wb") as output:
            nspawn = subprocess.Popen(
                ["systemd-nspawn", "--boot", f"--directory={ROOT / self.host}", f"--bind={ROOT}",
                 "--private-network", "--register=no", "--keep-unit", "--link-journal=no",
                 "--notify-ready=yes"],
                env={"PATH": os.environ["PATH"], "NOTIFY_SOCKET": f"@boot/{self.host}",
                     "SYSTEMD_NSPAWN_TMPFS_TMP": "0"},
                stdin=subprocess.DEVNULL, stdout=output, stderr=output, preexec_fn=enter_cgroups)
        self._cleanup.callback(self._power_off, nspawn)
        messages = ""
        try:
            while "READY=1" not in messages or "LEADER_PID" not in messages:
                messages += notifications.recv(4096).decode() + "\n"
        except TimeoutError:
            raise PageError(f"{self.host} did not boot:\n{console.read_text()}") from None
        notifications.close()  # systemd-nspawn blocks if unread notifications fill the queue.
        return int(re.search(r"X_NSPAWN_LEADER_PID=(\d+)", messages)[1])

    @staticmethod
    def _power_off(nspawn):
        children = pathlib.Path(f"/proc/{nspawn.pid}/task/{nspawn.pid}/children")
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            for child in children.read_text(encoding="utf-8").split():
                os.kill(int(child), signal.SIGKILL)
        nspawn.wait()

    def logs(self):
        journal = subprocess.run(
            ["journalctl", f"--directory={ROOT / self.host}/var/log/journal", "--lines=30"],
            stdout=subprocess.PIPE, text=True, check=False)
        return f"--- end of the journal of {self.host}:\n{journal.stdout}"
