#!/usr/bin/env -S python3 -B
"""Measures one balancer with many pools, routes and backends, and with ten times as many.

Prints a Markdown table of CPU time, memory and threads. CPU time is that of the balancer's process,
so other load on the machine has little effect. Fails if ten times the size costs more than twelve
times as much, or if a thousand idle pools take 5% of a core. All backends are one small server
that listens on every loopback address. The hard limit on open files must be at least 20,000.
"""
import argparse
import contextlib
import dataclasses
import itertools
import json
import multiprocessing
import pathlib
import resource
import selectors
import signal
import socket
import statistics
import sys
import time
from collections.abc import Callable, Iterator

from launch.cluster import Balancer, Cluster, encode
from launch.process import fetch, wait_for

GROWTH = 10
MAX_COST_GROWTH = 12
MAX_IDLE_PERCENT = 5
CALLS_PER_SECOND = 50
MAX_TXN_OPS = 128
SETTLE_SECONDS = 3
REQUEST_REPETITIONS = 5

# HTTP/2 frame types and flags (RFC 9113, section 6).
DATA, HEADERS, SETTINGS, PING, WINDOW_UPDATE = 0, 1, 4, 6, 8
END_STREAM, ACK, END_HEADERS = 1, 1, 4
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
FRAME_HEADER_BYTES = 9
SERVING = b"\0\0\0\0\2\x08\1"  # A HealthCheckResponse with its gRPC prefix.


@dataclasses.dataclass(frozen=True)
class Scenario:
    """The sizes are those before growth. Each pool has a route."""
    source: str  # Where the addresses come from: static, dns or registry.
    pools: int
    backends: int
    has_checks: bool = True
    has_calls: bool = False

    def grown(self) -> Scenario:
        pools = self.pools * GROWTH if self.pools > 1 else 1
        return dataclasses.replace(self, pools=pools, backends=self.backends * GROWTH)


SCENARIOS = {
    "idle-static": Scenario("static", 100, 1000, has_checks=False),
    "idle-dns": Scenario("dns", 100, 100, has_checks=False),
    "idle-registry": Scenario("registry", 100, 1000, has_checks=False),
    "checked-pools": Scenario("static", 100, 1000),
    "checked-one-pool": Scenario("static", 1, 1000),
    "checked-one-registry": Scenario("registry", 1, 1000),
    "called-pools": Scenario("static", 100, 1000, has_calls=True),
    "called-one-pool": Scenario("static", 1, 1000, has_calls=True),
}


@dataclasses.dataclass
class Costs:
    percent_of_core: float
    megabytes: float
    threads: int
    start_ms: float
    metrics_ms: float
    state_ms: float
    reload_ms: float


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return len(payload).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + payload


def header_block(fields: dict[str, str]) -> bytes:
    """Encodes short fields as literals without indexing (RFC 7541, section 6.2.2)."""
    return b"".join(bytes([0, len(name)]) + name.encode() + bytes([len(value)]) + value.encode()
                    for name, value in fields.items())


def take_frames(buffer: bytearray) -> Iterator[tuple[int, int, int, bytes]]:
    """Removes the complete frames, and yields the type, flags, stream and payload of each."""
    while len(buffer) >= (size := FRAME_HEADER_BYTES + int.from_bytes(buffer[:3])):
        yield buffer[3], buffer[4], int.from_bytes(buffer[5:9]), bytes(buffer[9:size])
        del buffer[:size]


GREETING = frame(SETTINGS, 0, 0) + frame(WINDOW_UPDATE, 0, 0, (1 << 30).to_bytes(4))
RESPONSE_HEADERS = header_block({":status": "200", "content-type": "application/grpc"})
TRAILERS = header_block({"grpc-status": "0"})


def respond(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    if kind in (SETTINGS, PING):
        return b"" if flags & ACK else frame(kind, ACK, 0, payload if kind == PING else b"")
    if kind not in (DATA, HEADERS) or not flags & END_STREAM:
        return b""
    return (frame(HEADERS, END_HEADERS, stream, RESPONSE_HEADERS) + frame(DATA, 0, stream, SERVING)
            + frame(HEADERS, END_HEADERS | END_STREAM, stream, TRAILERS))


def serve(listener: socket.socket) -> None:
    """Responds to every call like a healthy server. A gRPC library would need several cores."""
    selector = selectors.DefaultSelector()
    selector.register(listener, selectors.EVENT_READ)
    while True:
        for key, _ in selector.select():
            if key.fileobj is listener:
                with contextlib.suppress(OSError):
                    while accepted := listener.accept()[0]:
                        selector.register(accepted, selectors.EVENT_READ, (accepted, bytearray()))
                        accepted.sendall(GREETING)
                continue
            connection, buffer = key.data
            with contextlib.suppress(OSError):
                if received := connection.recv(1 << 16):
                    buffer += received.removeprefix(PREFACE)
                    connection.sendall(b"".join(itertools.starmap(respond, take_frames(buffer))))
                    continue
            selector.unregister(connection)
            connection.close()


@contextlib.contextmanager
def backend_port() -> Iterator[int]:
    with socket.socket() as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"lo")
        listener.bind(("", 0))
        listener.listen(socket.SOMAXCONN)
        listener.setblocking(False)
        server = multiprocessing.get_context("fork").Process(target=serve, args=(listener,))
        server.start()
        try:
            yield listener.getsockname()[1]
        finally:
            server.kill()
            server.join()


def call_pools(balancer: Balancer, pool_count: int, seconds: float) -> None:
    """Calls the pools in turn. Fails unless each call returns the backend's message."""
    host, port = balancer.client_address.split(":")
    with socket.create_connection((host, int(port)), timeout=10) as connection:
        connection.sendall(PREFACE + GREETING + frame(SETTINGS, ACK, 0))
        buffer = bytearray()
        start = time.monotonic()
        for i in range(int(seconds * CALLS_PER_SECOND)):
            time.sleep(max(0, start + i / CALLS_PER_SECOND - time.monotonic()))
            headers = header_block({
                ":method": "POST", ":scheme": "http", ":path": f"/s{i % pool_count}.S/M",
                ":authority": host, "content-type": "application/grpc", "te": "trailers"})
            connection.sendall(frame(HEADERS, END_HEADERS, 2 * i + 1, headers) +
                               frame(DATA, END_STREAM, 2 * i + 1, bytes(5)))
            body, has_ended = b"", False
            while not has_ended:
                received = connection.recv(1 << 16)
                assert received, "the balancer closed the connection"
                buffer += received
                for kind, flags, _, payload in take_frames(buffer):
                    body += payload if kind == DATA else b""
                    has_ended |= kind == HEADERS and bool(flags & END_STREAM)
            assert body == SERVING, f"call {i} failed"


def configure(cluster: Cluster, scenario: Scenario, port: int,
              check_seconds: float) -> pathlib.Path:
    """Writes the configuration file, and registers the backends if they come from a registry."""
    addresses = [f"127.1.{i // 250}.{i % 250 + 1}:{port}" for i in range(scenario.backends)]
    pools: dict[str, dict[str, object]] = {}
    puts = []
    for i in range(scenario.pools):
        own = addresses[i::scenario.pools]
        backends = {"static": ",".join(own), "dns": f"dns:///localhost:{port}",
                    "registry": f"etcd:///services/p{i}"}[scenario.source]
        pools[f"p{i}"] = {"backends": backends, "health-check": scenario.has_checks,
                          "health-check-interval": f"{check_seconds}s",
                          "health-check-timeout": f"{check_seconds}s",
                          "slow-start": "0s"}  # It would outlast the start of the measurement.
        puts += [{"request_put": {"key": encode(f"services/p{i}/{address}"),
                                  "value": encode(address)}} for address in own]
    if scenario.source == "registry":
        for batch in itertools.batched(puts, MAX_TXN_OPS, strict=False):
            cluster.nodes[0].call("kv/txn", {"success": batch})

    routes = [{"name": [{"service": f"s{i}.S"}], "pool": f"p{i}"} for i in range(scenario.pools)]
    path = cluster.directory / "balancer.json"
    path.write_text(json.dumps({"pools": pools, "routes": routes}))
    return path


def cpu_seconds(pid: int) -> float:
    # This is the ID that clock_getcpuclockid() returns on Linux.
    return time.clock_gettime((~pid << 3) | 2)


def status_field(pid: int, name: str) -> int:
    return int(pathlib.Path(f"/proc/{pid}/status").read_text().split(f"{name}:")[1].split()[0])


def measure(programs: pathlib.Path, scenario: Scenario, port: int, seconds: float,
            check_seconds: float) -> Costs:
    with Cluster(programs, size=1) as cluster:
        cluster.nodes[0].start()
        cluster.nodes[0].wait_until_ready()
        balancer = cluster.balancer
        path = configure(cluster, scenario, port, check_seconds)
        balancer.flags = [f"--config-file={path}", "--threads=2"]

        def has_all_backends() -> bool:
            # The node counts too.
            return balancer.log_path.read_text().count("state=ready") > scenario.backends

        def cpu_ms(work: Callable[[], object]) -> float:
            before = cpu_seconds(balancer.pid)
            work()
            return 1000 * (cpu_seconds(balancer.pid) - before)

        def count_reloads() -> int:
            return balancer.log_path.read_text().count("configuration reloaded")

        def reload() -> None:
            earlier_count = count_reloads()
            balancer.send_signal(signal.SIGHUP)
            wait_for("the reload", lambda: count_reloads() > earlier_count)

        balancer.start()
        balancer.wait_until_ready()
        wait_for("all backends", has_all_backends)
        start_ms = 1000 * cpu_seconds(balancer.pid)
        time.sleep(SETTLE_SECONDS)
        start = time.monotonic()
        steady_ms = cpu_ms(lambda: call_pools(balancer, scenario.pools, seconds)
                           if scenario.has_calls else time.sleep(seconds))
        steady_ms_per_second = steady_ms / (time.monotonic() - start)

        def request_ms(request: Callable[[], object]) -> float:
            """Returns the median CPU time, without the health checks that run meanwhile."""
            samples = []
            for _ in range(REQUEST_REPETITIONS):
                start = time.monotonic()
                samples.append(cpu_ms(request) - steady_ms_per_second * (time.monotonic() - start))
            return statistics.median(samples)

        return Costs(percent_of_core=steady_ms_per_second / 10,
                     megabytes=status_field(balancer.pid, "VmRSS") * 1024 / 1e6,
                     threads=status_field(balancer.pid, "Threads"),
                     start_ms=start_ms,
                     metrics_ms=request_ms(lambda: balancer.get("/metrics")),
                     state_ms=request_ms(lambda: fetch(f"{balancer.metrics_url}/state?pool=p0")),
                     reload_ms=request_ms(reload))


def find_excesses(scenario: Scenario, small: Costs, large: Costs) -> list[str]:
    """Single requests are too short to be compared."""
    excesses = [f"{name} grows {growth:.1f} times" for name in ("percent_of_core", "megabytes")
                if (growth := getattr(large, name) / getattr(small, name)) > MAX_COST_GROWTH]
    if not scenario.has_checks and large.percent_of_core >= MAX_IDLE_PERCENT:
        excesses.append(f"idle pools take {large.percent_of_core:.1f}% of a core")
    return excesses


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help="such as build/release/bin")
    parser.add_argument("--only", nargs="+", choices=SCENARIOS, default=list(SCENARIOS))
    parser.add_argument("--seconds", type=float, default=10, help="duration of each measurement")
    parser.add_argument("--check-seconds", type=float, default=1,
                        help="interval of the health checks; at 1, their server needs a whole core")
    parser.add_argument("--small", action="store_true", help="omit the larger size")
    arguments = parser.parse_args()
    _, max_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))

    print("| Scenario | Pools | Backends | % of a core | MB | Threads | CPU ms: start | /metrics "
          "| /state | reload |\n|---" + "|--:" * 9 + "|")
    failures = []
    with backend_port() as port:
        for name in arguments.only:
            scenario = SCENARIOS[name]
            results = []
            for size in [scenario] if arguments.small else [scenario, scenario.grown()]:
                results.append(measure(arguments.programs, size, port, arguments.seconds,
                                       arguments.check_seconds))
                percent, *others = dataclasses.astuple(results[-1])
                print(f"| {name} | {size.pools} | {size.backends} | {percent:.1f} |",
                      " | ".join(f"{value:.0f}" for value in others), "|", flush=True)
            if not arguments.small:
                failures += [f"{name}: {excess}" for excess in find_excesses(scenario, *results)]
    for failure in failures:
        print(failure, file=sys.stderr)
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
