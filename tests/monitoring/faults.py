"""The faults that faults_test.py induces. Each function starts a cluster and then breaks it."""
import contextlib
import dataclasses
import datetime
import os
import queue
import re
import socket
import subprocess
import threading
import time
import typing

from launch.process import free_address


def spawn(function, *arguments):
    """Runs a function in the background until it returns or a socket fails."""
    def run():
        with contextlib.suppress(OSError):
            function(*arguments)
    threading.Thread(target=run, daemon=True).start()


def follower_down(cluster, _):
    cluster.start()
    cluster.followers()[0].kill()


def leader_down(cluster, _):
    cluster.start()
    cluster.leader().kill()


def no_quorum(cluster, _):
    cluster.start()
    for node in cluster.followers():
        node.kill()


def nospace(cluster, _):
    for node in cluster.nodes:
        node.flags.append("--quota-backend-bytes=8MiB")
    cluster.start()
    with contextlib.suppress(OSError):  # The alarm may reject the last puts.
        for key in range(12):
            cluster.balancer.put(str(key), os.urandom(1_000_000))


def _delay_syncs(cluster, options, milliseconds):
    for node in cluster.nodes:
        node.environment = {"LD_PRELOAD": options.slow_disk,
                            "SLOW_DISK_FILE": f"{node.data_dir}.delay"}
    cluster.start()
    cluster.followers()[0].data_dir.with_suffix(".delay").write_text(str(milliseconds))


def slow_disk(cluster, options):
    _delay_syncs(cluster, options, 200)


def lagging_member(cluster, options):
    """A member applies a value only after it has synced it, so a stalling disk causes lag."""
    _delay_syncs(cluster, options, 5000)


def _split(address):
    host, port = address.split(":")
    return host, int(port)


def slow_link(cluster, _):
    """Adds 100 ms in each direction to the links of one follower, whichever side has dialed."""
    victims = set()

    def deliver(chunks, destination):
        for due_time, data in iter(chunks.get, None):
            time.sleep(max(0, due_time - time.monotonic()))
            destination.sendall(data)
        destination.shutdown(socket.SHUT_RDWR)

    def forward(source, destination, ends):
        destination.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        chunks = queue.Queue()
        spawn(deliver, chunks, destination)
        try:
            while data := source.recv(65536):
                # The hello message of each member contains its client address.
                ends.update(node for node in cluster.nodes if node.client_address.encode() in data)
                chunks.put((time.monotonic() + (0.1 if ends & victims else 0), data))
        finally:
            chunks.put(None)

    def connect(client, node):
        server, ends = socket.create_connection(_split(node.peer_address)), set()
        spawn(forward, server, client, ends)
        forward(client, server, ends)

    def listen(listener, node):
        while True:
            spawn(connect, listener.accept()[0], node)

    for node in cluster.nodes:
        address = free_address()
        node.advertised_peer_url = f"http://{address}"
        spawn(listen, socket.create_server(_split(address)), node)
    cluster.start()
    victims.add(cluster.followers()[0])


def expiring_certificate(cluster, _):
    """Gives n3 a second client URL, whose certificate expires in five days."""
    def date(days):
        moment = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(days)
        return moment.strftime("%Y%m%d%H%M%SZ")

    # Only the ca command can backdate a certificate.
    (cluster.directory / "ca.cnf").write_text(
        "[ca]\ndefault_ca=ca\ndatabase=index\nserial=serial\npolicy=policy\ndefault_md=sha256\n"
        "[policy]\ncommonName=supplied\n")
    subprocess.run(
        "touch index && openssl req -newkey ed25519 -nodes -subj /CN=n3 -keyout key -out csr && "
        "openssl ca -batch -config ca.cnf -create_serial -selfsign -keyfile key -outdir . -notext "
        f"-in csr -out crt -startdate {date(-360)} -enddate {date(5.5)}",
        shell=True, cwd=cluster.directory, capture_output=True, check=True)
    node = cluster.nodes[2]
    node.flags += [f"--listen-client-urls=http://{node.client_address},https://{free_address()}",
                   f"--cert-file={cluster.directory}/crt", f"--key-file={cluster.directory}/key"]
    cluster.start()


def clock_skew(cluster, options):
    cluster.nodes[2].environment = {"LD_PRELOAD": options.skewed_clock}
    cluster.start()


def mixed_versions(cluster, options):
    """Runs --old-node as n3. By default, that is a copy of the program with another commit ID."""
    node = cluster.nodes[2]
    if options.old_node:
        node.program = options.old_node
    else:
        commit = re.search(rb"commit (\S+)\)", subprocess.check_output([node.program, "--version"]))[1]
        code = node.program.read_bytes().replace(commit + b"\0", b"f" * len(commit) + b"\0")
        node.program = cluster.directory / "synod-node"
        node.program.write_bytes(code)
        node.program.chmod(0o700)
    cluster.start()


@dataclasses.dataclass
class Fault:
    induce: typing.Callable
    problem: str  # The expected Problem.kind.
    severity: str
    alert: str


FAULTS = [
    Fault(mixed_versions, "mixed_versions", "warning", "SynodMixedVersions"),
    Fault(follower_down, "member_down", "degraded", "SynodMemberDown"),
    Fault(leader_down, "member_down", "degraded", "SynodMemberDown"),
    Fault(no_quorum, "no_quorum", "critical", "SynodNoQuorum"),
    Fault(nospace, "nospace_alarm", "critical", "SynodNoSpaceAlarm"),
    Fault(slow_disk, "slow_disk", "degraded", "SynodSlowDisk"),
    Fault(slow_link, "slow_link", "degraded", "SynodSlowLink"),
    Fault(lagging_member, "member_lagging", "degraded", "SynodMemberLagging"),
    Fault(expiring_certificate, "certificate_expiring", "warning", "SynodCertificateExpiring"),
    Fault(clock_skew, "clock_skew", "warning", "SynodClockSkew"),
]
