"""The interface between the scenario and an application, and the client that keeps it busy."""
import abc
import contextlib
import threading
import time
import traceback

from launch.cluster import encode
from launch.process import Process

OPERATION_INTERVAL_SECONDS = 0.25


def expect_equal(description, actual, expected):
    if actual != expected:
        raise AssertionError(f"{description} is {actual!r}; expected {expected!r}")


class Application(contextlib.ExitStack, abc.ABC):
    """An application that stores its state in Synod. Leaving the `with` block kills its servers."""

    name: str
    prefix: str  # Contains all of the application's keys.
    undo_flags = ()  # For the `synodctl undo` that repairs the damage.
    undo_exit_code = 0

    def __init__(self, cluster):
        super().__init__()
        self.balancer = cluster.balancer
        self._log_directory = cluster.directory
        self.directory = cluster.directory / self.name
        self.directory.mkdir()

    @abc.abstractmethod
    def start(self):
        """Starts the servers and waits until operate() can be called."""

    @abc.abstractmethod
    def operate(self):
        """Performs one operation as a user would, without retries. Raises if the result is wrong.

        Runs on the client's thread, concurrently with the methods below.
        """

    @abc.abstractmethod
    def verify(self):
        """Raises unless the application's state is correct and still follows changes in Synod."""

    @abc.abstractmethod
    def damage(self):
        """Damages keys that operate() does not need. Returns the revision of that write."""

    @abc.abstractmethod
    def is_damaged(self):
        """Returns whether the application shows the effect of damage()."""

    def start_server(self, name, program, *flags):
        server = Process(program, self._log_directory / f"{name}.log")
        server.flags += flags
        self.callback(server.kill)
        server.start()
        return server

    def delete_prefix(self, prefix):
        """Returns the revision of the delete."""
        end = prefix[:-1] + chr(ord(prefix[-1]) + 1)
        response = self.balancer.call("kv/deleterange",
                                      {"key": encode(prefix), "range_end": encode(end)})
        return int(response["header"]["revision"])


class Client(threading.Thread):
    """Repeats an application's operation for the duration of a `with` block."""

    def __init__(self, application):
        super().__init__(name=application.name, daemon=True)
        self.operations = 0  # Includes the failed operations.
        self.failures = []
        self._application = application
        self._stopping = threading.Event()

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self._stopping.set()

    def run(self):
        while not self._stopping.wait(OPERATION_INTERVAL_SECONDS):
            try:
                self._application.operate()
            except Exception:
                self.failures.append(f"{time.strftime('%T')} {traceback.format_exc()}")
            self.operations += 1
