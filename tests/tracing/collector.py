"""The real OpenTelemetry Collector, and the traces that it has received."""
import dataclasses
import json
import os
import subprocess

from launch.process import ROOT, Process, free_address, wait_for

PROGRAM = ROOT / "build/clients/otel-collector"


def build():
    subprocess.run(["go", "build", "-C", ROOT / "tests/tracing/collector", "-o", PROGRAM],
                   timeout=1800, check=True)


def _attributes(item):
    return {entry["key"]: next(iter(entry["value"].values()), "")
            for entry in item.get("attributes", [])}


@dataclasses.dataclass
class Span:
    trace: str
    id: str
    parent: str
    name: str
    kind: str
    start: int
    end: int
    has_failed: bool
    attributes: dict
    service: str
    instance: str

    @property
    def seconds(self):
        return (self.end - self.start) / 1e9


def _parse(line):
    for process in json.loads(line)["resourceSpans"]:
        resource = _attributes(process["resource"])
        for span in (span for scope in process["scopeSpans"] for span in scope["spans"]):
            yield Span(span["traceId"], span["spanId"], span.get("parentSpanId", ""), span["name"],
                       ("", "internal", "server", "client")[span["kind"]],
                       int(span["startTimeUnixNano"]), int(span["endTimeUnixNano"]),
                       span["status"].get("code") == 2, _attributes(span), resource["service.name"],
                       resource.get("service.instance.id", ""))


class Collector(Process):
    """Serves without TLS at `address`, and with mutual TLS at `tls_address`."""

    def __init__(self, directory, tls):
        super().__init__(PROGRAM, directory / "collector.log")
        self.address, self.tls_address = free_address(), free_address()
        self.output = directory / "spans.json"
        files = {"cert_file": f"{tls}/server.crt", "key_file": f"{tls}/server.key",
                 "client_ca_file": f"{tls}/ca.crt"}
        config = directory / "collector.json"
        config.write_text(json.dumps({
            "receivers": {
                "otlp": {"protocols": {"grpc": {"endpoint": self.address}}},
                "otlp/tls": {"protocols": {"grpc": {"endpoint": self.tls_address, "tls": files}}}},
            "exporters": {"file": {"path": str(self.output), "append": True,
                                   "flush_interval": "50ms"}},
            "service": {"telemetry": {"metrics": {"level": "none"}}, "pipelines": {
                "traces": {"receivers": ["otlp", "otlp/tls"], "exporters": ["file"]}}}}))
        self.flags = [f"--config=file:{config}"]

    def start(self):
        self.log_path.unlink(missing_ok=True)
        if self.output.exists():  # A collector that was killed may have left half of a line.
            os.truncate(self.output, self.output.read_bytes().rfind(b"\n") + 1)
        super().start()
        wait_for("the collector", lambda: "Everything is ready" in self.log_path.read_text())

    def spans(self, trace=""):
        lines = self.output.read_text().split("\n")[:-1]
        return [span for line in lines if trace in line for span in _parse(line)
                if trace in ("", span.trace)]
