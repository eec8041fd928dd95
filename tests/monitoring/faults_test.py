#!/usr/bin/env -S python3 -B
"""Induces ten faults, each in its own cluster. Checks that the console, doctor, lb status and a
real Prometheus report every one, and prints a Markdown table of what they show."""
import argparse
import contextlib
import json
import pathlib
import re
import subprocess
import sys
import tempfile
import time

from browser import Browser
from faults import FAULTS, spawn
from launch.cluster import Cluster
from launch.process import wait_for
from prometheus import ALERT_RULES, Prometheus

MAX_ALERT_DELAY_SECONDS = 300
FULL_LOADS = [["--operation=put"], ["--operation=get"], ["--operation=mixed"],
              ["--operation=put", "--value-bytes=4096"]]


def write_rules_without_delays(path):
    rules = re.sub(r"for: \w+", "for: 1s", ALERT_RULES.read_text())
    path.write_text(re.sub(r'(condition="\w+"}[\s)]*> )\d+', r"\g<1>1", rules))
    return path


def write_periodically(cluster):
    """A cluster without writes has no syncs to measure and no slots to lag behind."""
    while cluster.balancer.is_running():
        with contextlib.suppress(OSError):
            cluster.balancer.put("key", "value")
        time.sleep(0.5)


def diagnoses(cluster):
    """Returns the diagnosis according to doctor, lb status and /state."""
    admin = f"--admin={cluster.balancer.admin_grpc_address}"
    return [json.loads(cluster.synodctl("doctor", "-w", "json").stdout),
            json.loads(cluster.synodctl("lb", "status", admin, "-w", "json").stdout)["diagnosis"],
            json.loads(cluster.balancer.get("/state"))["diagnosis"]]


def console_verdict(cluster, browser):
    browser.open(cluster.balancer.metrics_url)
    pattern = r"(Healthy|Warning|Degraded|Critical): .*"
    return wait_for("the verdict", lambda: re.match(pattern, browser.text("#verdict")))[0]


def print_row(name, cluster, browser, prometheus):
    doctor = cluster.synodctl("doctor")
    problems = re.findall(r"^\[\w+\] (.*)(?:\n  Detail: (.*))?", doctor.stdout, re.MULTILINE)
    report = "; ".join(f"{title} ({detail})" if detail else title for title, detail in problems)
    print(f"| {name} | {console_verdict(cluster, browser)} | {report or doctor.stdout.strip()} | "
          f"{doctor.returncode} | {', '.join(sorted(prometheus.firing(name))) or 'none'} |",
          flush=True)


def check_fault(fault, cluster, browser, prometheus):
    def is_reported(diagnosis):
        # A busy machine may add real problems of its own, such as a slow disk.
        return any((problem["kind"], problem["severity"]) == (fault.problem, fault.severity)
                   and "duration_ms" in problem and problem["remedy"]
                   for problem in diagnosis.get("problems", []))

    wait_for(f"{fault.problem} in {cluster.name}",
             lambda: all(map(is_reported, diagnoses(cluster))))
    wait_for(f"{fault.alert} in {cluster.name}",
             lambda: fault.alert in prometheus.firing(cluster.name), MAX_ALERT_DELAY_SECONDS + 60)
    assert not console_verdict(cluster, browser).startswith("Healthy"), cluster.name
    assert cluster.synodctl("doctor", "--strict").returncode == 5, cluster.name
    assert cluster.balancer.metrics()["synod_balancer_verdict"].sum() > 0, cluster.name
    print_row(cluster.name, cluster, browser, prometheus)


def check_faults(options, browser):
    with contextlib.ExitStack() as stack:
        clusters = [stack.enter_context(Cluster(options.programs, fault.induce.__name__))
                    for fault in FAULTS]
        for fault, cluster in zip(FAULTS, clusters):
            fault.induce(cluster, options)
            spawn(write_periodically, cluster)
        scratch = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        rules = ALERT_RULES if options.real_delays else write_rules_without_delays(scratch / "rules")
        prometheus = stack.enter_context(Prometheus(clusters, "2s", rules))
        prometheus.start()
        for fault, cluster in zip(FAULTS, clusters):
            check_fault(fault, cluster, browser, prometheus)


def check_full_load(options, browser):
    """Saturates a healthy cluster. There must be no problem and not even a pending alert."""
    with Cluster(options.programs, "full_load") as cluster, Prometheus([cluster]) as prometheus:
        cluster.start()
        prometheus.start()
        wait_for("a healthy cluster", lambda: cluster.synodctl("doctor").returncode == 0
                 and len(prometheus.query("up == 1")) == 4 and not prometheus.alerts(cluster.name))
        for flags in FULL_LOADS:
            command = [cluster.programs / "synod-bench", *flags, "--connections=8", "--in-flight=32",
                       f"--duration={options.full_load // len(FULL_LOADS)}s",
                       f"--endpoints={cluster.balancer.client_address}"]
            with subprocess.Popen(command, stdout=sys.stderr) as load:
                while load.poll() is None:
                    for diagnosis in diagnoses(cluster):
                        assert diagnosis["verdict"] == "healthy", diagnosis
                    assert not (alerts := prometheus.alerts(cluster.name)), alerts
                    time.sleep(1)
            assert load.returncode == 0
        print_row(cluster.name, cluster, browser, prometheus)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", type=pathlib.Path, help="build directory, such as build/release")
    parser.add_argument("--real-delays", action="store_true",
                        help="use the alert rules as shipped, which takes about six minutes")
    parser.add_argument("--old-node", help="synod-node of another release, for the mixed versions")
    parser.add_argument("--full-load", type=int, metavar="SECONDS",
                        help="check a healthy cluster under load instead; needs an idle machine")
    options = parser.parse_args()
    options.programs = options.build / "bin"
    options.slow_disk = str(options.build.resolve() / "tests/e2e/libslow_disk.so")
    options.skewed_clock = str(options.build.resolve() / "tests/monitoring/libskewed_clock.so")
    print("| Fault | Console | doctor | Exit code | Firing alerts |\n|---|---|---|--:|---|")
    with Browser() as browser:
        (check_full_load if options.full_load else check_faults)(options, browser)


if __name__ == "__main__":
    main()
