"""Simulates the machines that the operator's guide uses in its examples.

A machine is a root shell in its own network, mount and UTS namespaces. It has a private /etc, /var,
/root and /tmp, and a link to a bridge. The caller must be in new network and mount namespaces.
"""
import os
import pathlib
import select
import shutil
import subprocess

from page import REPOSITORY, WORKSTATION, PageError

ROOT = pathlib.Path("/run/guide")
ADDRESSES = {
    WORKSTATION: "10.0.0.2",
    **{f"node{n}": f"10.0.0.1{n}" for n in range(1, 10)},
    **{f"lb{n}": f"10.0.0.2{n}" for n in range(1, 4)},
    **{f"etcd{n}": f"10.0.0.3{n}" for n in range(1, 4)},
}


def shell(script):
    subprocess.run(["bash", "-ec", script], check=True)


def hosts_file():
    """Returns the contents of /etc/hosts."""
    lines = [f"{ip} {name} {name}.example.com\n" for name, ip in ADDRESSES.items()]
    return "127.0.0.1 localhost\n" + "".join(lines)


def prepare(scratch, programs):
    """Creates the bridge, and mounts the scratch directory and the programs under ROOT."""
    (scratch / "tools").mkdir()
    if etcd := shutil.which("etcd"):  # tests/run.sh unpacks etcd into the build directory.
        (scratch / "tools/etcd").touch()
        shell(f"mount --bind '{etcd}' '{scratch}/tools/etcd'")
    os.environ["PATH"] = "/usr/sbin:/usr/bin:/sbin:/bin"
    shell(f"""
        mount -t tmpfs -o mode=755 tmpfs /run
        mkdir {ROOT}
        mount --rbind '{scratch}' {ROOT}
        cd {ROOT}
        chmod 755 .
        mkdir etc programs source
        mount --rbind /etc etc
        mount --rbind '{programs}' programs
        mount --rbind '{REPOSITORY}' source
        ip link add name guide up type bridge""")
    for host in ADDRESSES:  # scp can copy to a machine that has not run a command yet.
        for directory in ("root", "tmp", "etc/synod"):
            (ROOT / host / directory).mkdir(parents=True)


def _create_files(host):
    """Creates the machine's directories as they are after installing the Debian package."""
    # A user namespace maps only root, so "synod" is then another name for root.
    has_users = pathlib.Path("/proc/self/uid_map").read_text().split()[2] != "1"
    uid = 999 if has_users else 0
    shell(f"""
        cd {ROOT}/{host}
        mkdir -p etc/systemd/system var/{{lib,log,backups,tmp}} units
        chmod 1777 tmp var/tmp
        ln -s {ROOT}/etc/{{alternatives,ld.so.cache,ssl}} etc/
        echo '{hosts_file()}' > etc/hosts
        echo 'hosts: files' > etc/nsswitch.conf
        echo 'root:x:0:0::/root:/bin/bash\nsynod:x:{uid}:{uid}::/var/lib/synod:' > etc/passwd
        echo 'root:x:0:\nsynod:x:{uid}:' > etc/group
        install -d -m 700 -o {uid} -g {uid} var/{{lib,backups}}/synod""")


class Machine:
    """A shell that keeps its variables, directory and background jobs between commands."""

    command_timeout_seconds = 120

    def __init__(self, host):
        if host not in ADDRESSES:
            raise PageError(f"unknown machine '{host}'; use one of: {', '.join(ADDRESSES)}")
        self.host = host
        self._commands = 0
        self._create()

    def _create(self):
        host = self.host
        _create_files(host)
        path = f"{ROOT}/source/tests/guide/bin:{ROOT}/programs:{ROOT}/tools:{os.environ['PATH']}"
        # Process 1 is the runner, which is in the bridge's network namespace.
        self._open_shell(["unshare", "--net", "--mount", "--uts"], path, f"""
            hostname {host} &&
            ip link set lo up &&
            ip link add name eth0 up type veth peer name {host} netns 1 &&
            ip address add {ADDRESSES[host]}/24 dev eth0 &&
            nsenter --target 1 --net ip link set dev {host} up master guide &&
            for directory in var root tmp etc; do
              mount --bind {ROOT}/{host}/$directory /$directory
            done && cd /root""")

    def _open_shell(self, wrapper, path, setup):
        """Starts the shell by passing it to the command `wrapper`, and runs `setup` in it."""
        self._shell = subprocess.Popen(
            [*wrapper, "bash"], text=True,
            env={"PATH": path, "HOME": "/root", "LANG": "C.UTF-8", "REPOSITORY": f"{ROOT}/source"},
            stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.start(f"set -o pipefail; export HOSTNAME={self.host}; {setup}")
        status, output = self.wait()
        if status != 0:
            raise PageError(f"cannot create machine {self.host}: {output}")

    def logs(self):
        """Returns the last log lines of the machine's services."""
        text = ""
        for log in sorted(self._log_files()):
            lines = log.read_text(errors="replace").splitlines(keepends=True)
            text += f"--- end of the log of {log.stem} on {self.host}:\n{''.join(lines[-10:])}"
        return text

    def start(self, command):
        """Starts `command`. Call wait() before starting another one."""
        # Each command gets its own output file, because a background job keeps writing to it.
        self._commands += 1
        script = ROOT / self.host / "command"
        script.write_text(command + "\n", encoding="utf-8")
        self._shell.stdin.write(f"source {script} < /dev/null &> {self._output()}; echo $?\n")
        self._shell.stdin.flush()

    def wait(self):
        """Returns the exit status and the output of the command. Raises PageError on timeout."""
        ready, _, _ = select.select([self._shell.stdout], [], [], self.command_timeout_seconds)
        status = self._shell.stdout.readline() if ready else ""
        output = self._output().read_text(encoding="utf-8", errors="replace")
        if not status:
            raise PageError(f"the command timed out or ended the shell on {self.host}:\n{output}")
        return int(status), output

    def _log_files(self):
        return (ROOT / self.host).glob("units/*.log")

    def _output(self):
        return ROOT / self.host / f"output-{self._commands}"
