"""A real Kubernetes control plane on loopback, and a stand-in for its scheduler and kubelets."""
import contextlib
import json
import pathlib
import subprocess
import threading
import time
from typing import Any, Self

from launch.cluster import Cluster
from launch.process import ROOT, TLS, Process, free_address, request

Object = dict[str, Any]

BROKEN_IMAGE = "synod:missing"  # No container starts.
BROKEN_NODE_IMAGE = "synod:broken-node"  # Only synod-node fails.

_ADMIN_TOKEN = "admin-token"
# Longer than a round of the updater, which thus sees every pod while it is not ready.
_MEMBER_STARTUP_SECONDS = 1.5


class ControlPlane(contextlib.ExitStack):
    """An API server and controllers. `controller` replaces the StatefulSet controller if set."""

    def __init__(self, programs: pathlib.Path, lab: pathlib.Path,
                 controller: pathlib.Path | None) -> None:
        super().__init__()
        self.programs = programs
        self._lab = lab
        self._controller = controller
        self._store = self.enter_context(Cluster(programs, size=1))
        self.directory: pathlib.Path = self._store.directory
        self.url = f"https://{free_address()}"
        self.environment = {"KUBECONFIG": str(self.directory / "kubeconfig"),
                            "HOME": str(self.directory), "PATH": f"{lab}/env/bin:{lab}/helm/bin"}

    def start(self) -> None:
        files = self.directory
        subprocess.run([ROOT / "deploy/local/certificates.sh", files, "api"], check=True)
        TLS.load_verify_locations(files / "ca.crt")
        (files / "tokens").write_text(f"{_ADMIN_TOKEN},admin,admin,system:masters\n")
        self.run("kubectl", "config", "set-cluster", "test", f"--server={self.url}",
                 f"--certificate-authority={files}/ca.crt")
        self.run("kubectl", "config", "set-credentials", "test", f"--token={_ADMIN_TOKEN}")
        self.run("kubectl", "config", "set-context", "test", "--cluster=test", "--user=test")
        self.run("kubectl", "config", "use-context", "test")

        store = self._store.nodes[0]
        store.start()
        store.wait_until_ready()
        server = self._start(
            self._lab / "env/bin/kube-apiserver", f"--etcd-servers=http://{store.client_address}",
            "--bind-address=127.0.0.1", f"--secure-port={self.url.rpartition(':')[2]}",
            "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none",
            "--service-cluster-ip-range=10.96.0.0/16", "--authorization-mode=RBAC",
            f"--token-auth-file={files}/tokens", f"--tls-cert-file={files}/api.crt",
            f"--tls-private-key-file={files}/api.key", "--service-account-issuer=test",
            f"--service-account-key-file={files}/api.crt",
            f"--service-account-signing-key-file={files}/api.key",
            # With this default of newer releases, the server adds a field to every rolling update.
            f"--feature-gates=MaxUnavailableStatefulSet={self._controller is not None}")
        server.wait_for_url(f"{self.url}/readyz")

        controllers = "deployment,replicaset,disruption,serviceaccount,garbagecollector"
        if self._controller:
            self._start(self._controller)
        else:
            controllers += ",statefulset"
        self._start(self._lab / "env/bin/kube-controller-manager", f"--controllers={controllers}",
                    f"--kubeconfig={files}/kubeconfig", "--secure-port=0", "--leader-elect=false")

    def _start(self, program: pathlib.Path, *flags: str) -> Process:
        process = Process(program, self.directory / f"{program.name}.log")
        process.flags, process.environment = list(flags), self.environment
        process.start()
        self.callback(process.kill)
        return process

    def run(self, *command: str | pathlib.Path, stdin: str = "") -> str:
        """Runs kubectl or helm, and returns its output."""
        result = subprocess.run(command, input=stdin, env=self.environment, text=True,
                                capture_output=True, timeout=300, check=False)
        if result.returncode != 0:
            raise AssertionError(f"{command} failed:\n{result.stderr}")
        return result.stdout

    def call(self, method: str, path: str, body: Object | None = None) -> Object:
        """Calls the API as an administrator. Returns {} if the object is gone or has changed."""
        kind = "merge-patch+json" if method == "PATCH" else "json"
        status, text = request(
            self.url + path, body and json.dumps(body).encode(), method=method,
            headers={"Authorization": f"Bearer {_ADMIN_TOKEN}",
                     "Content-Type": f"application/{kind}"})
        if status in (404, 409):
            return {}
        if status >= 300:
            raise AssertionError(f"{method} {path}: {text}")
        response: Object = json.loads(text)
        return response


def image_of(pod: Object) -> str:
    return str(pod["spec"]["containers"][0]["image"])


def owner_of(pod: Object) -> str:
    """Returns the name of a member's StatefulSet, or "" for other pods."""
    owner = pod["metadata"]["ownerReferences"][0]
    return str(owner["name"]) if owner["kind"] == "StatefulSet" else ""


class SimulatedKubelet:
    """Sets the status of a namespace's pods. It runs only the updater, with that pod's account.

    A member is ready if it has started and a majority of its StatefulSet has too.
    """

    def __init__(self, plane: ControlPlane, namespace: str) -> None:
        self.is_partitioned = False  # Makes all members lose their quorum.
        self.max_down = 0  # The most members of one StatefulSet that were not running at once.
        self.updater_log = plane.directory / f"{namespace}-updater.log"
        self.updater_log.touch()
        self._plane = plane
        self._namespace = namespace
        self._pods_path = f"/api/v1/namespaces/{namespace}/pods"
        self._start_times: dict[str, float] = {}
        self._updaters: dict[str, list[subprocess.Popen[bytes]]] = {}
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join()
        for uid in list(self._updaters):
            self._stop_updater(uid)

    def pods(self) -> list[Object]:
        return list(self._plane.call("GET", self._pods_path)["items"])

    def stateful_sets(self) -> list[Object]:
        path = f"/apis/apps/v1/namespaces/{self._namespace}/statefulsets"
        return list(self._plane.call("GET", path)["items"])

    def _run(self) -> None:
        while not self._stop.wait(0.25):
            pods = self.pods()
            running = [pod for pod in pods if self._is_running(pod)]
            has_quorum = {}
            for stateful_set in self.stateful_sets():
                name, replicas = stateful_set["metadata"]["name"], stateful_set["spec"]["replicas"]
                count = sum(owner_of(pod) == name for pod in running)
                has_quorum[name] = count > replicas // 2 and not self.is_partitioned
                self.max_down = max(self.max_down, replicas - count)
            for pod in pods:
                self._update(pod, pod in running and has_quorum.get(owner_of(pod), True))

    def _is_running(self, pod: Object) -> bool:
        metadata = pod["metadata"]
        if "deletionTimestamp" in metadata or image_of(pod) == BROKEN_IMAGE:
            return False
        if owner_of(pod):
            age = time.monotonic() - self._start_times.setdefault(metadata["uid"], time.monotonic())
            return image_of(pod) != BROKEN_NODE_IMAGE and age > _MEMBER_STARTUP_SECONDS
        return metadata["labels"]["app.kubernetes.io/component"] != "updater" or self._advance(pod)

    def _update(self, pod: Object, is_ready: bool) -> None:
        name, uid = pod["metadata"]["name"], pod["metadata"]["uid"]
        path = f"{self._pods_path}/{name}"
        conditions = [{"type": "Ready", "status": str(is_ready),
                       "lastTransitionTime": "2000-01-01T00:00:00Z"}]
        if "deletionTimestamp" in pod["metadata"]:
            self._stop_updater(uid)
            self._plane.call("DELETE", path,
                             {"gracePeriodSeconds": 0, "preconditions": {"uid": uid}})
        elif "nodeName" not in pod["spec"]:
            self._plane.call("POST", f"{path}/binding",
                             {"metadata": {"name": name}, "target": {"name": "machine"}})
        elif not any(conditions[0].items() <= old.items() for old in pod["status"]["conditions"]):
            self._plane.call("PATCH", f"{path}/status", {
                "metadata": {"resourceVersion": pod["metadata"]["resourceVersion"]},
                "status": {"phase": "Running", "conditions": conditions}})

    def _advance(self, pod: Object) -> bool:
        """Starts the updater's containers in turn. Returns whether the last one is running."""
        containers = pod["spec"]["initContainers"] + pod["spec"]["containers"]
        started = self._updaters.setdefault(pod["metadata"]["uid"], [])
        if len(started) < len(containers) and (not started or started[-1].poll() == 0):
            account = self._plane.directory / pod["metadata"]["uid"]
            account.mkdir(exist_ok=True)
            (self._plane.directory / "ca.crt").copy_into(account)
            token = self._plane.call(
                "POST", f"/api/v1/namespaces/{self._namespace}/serviceaccounts/"
                f"{pod['spec']['serviceAccountName']}/token", {"spec": {}})
            (account / "token").write_text(token["status"]["token"])
            program, *arguments = containers[len(started)]["command"]
            with self.updater_log.open("a") as log:
                started.append(subprocess.Popen(
                    [self._plane.programs / program, *arguments, *containers[len(started)]["args"],
                     f"--api-server={self._plane.url}", f"--account-dir={account}"], stderr=log))
        return len(started) == len(containers) and started[-1].poll() is None

    def _stop_updater(self, uid: str) -> None:
        for process in self._updaters.pop(uid, []):
            process.kill()
            process.wait()
