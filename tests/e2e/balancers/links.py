"""TCP relays that can cut single processes off from a server, without closing a connection."""
import contextlib
import functools
import os
import pathlib
import socket
import threading

from launch.process import free_address


def owns_socket(pid, local_port, remote_port):
    rows = [line.split() for table in ("tcp", "tcp6")
            for line in pathlib.Path("/proc/net", table).read_text().splitlines()]
    names = {f"socket:[{row[9]}]" for row in rows
             if row[1].endswith(f":{local_port:04X}") and row[2].endswith(f":{remote_port:04X}")}
    for descriptor in pathlib.Path(f"/proc/{pid}/fd").glob("*"):
        with contextlib.suppress(OSError):
            if os.readlink(descriptor) in names:
                return True
    return False


def split(address):
    host, port = address.split(":")
    return host, int(port)


class Link:
    """Forwards to `target`. The data of a process in `clients` waits until its `link` is set."""

    def __init__(self, target, clients):
        self.address = free_address()
        self._target = split(target)
        self._clients = clients
        self._listener = socket.create_server(split(self.address))
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self):
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=self._listener.accept(),
                                 daemon=True).start()

    def _serve(self, client, peer):
        # Finding the owner is slow, so it happens only while a link is down.
        @functools.cache
        def belongs_to(process):
            return owns_socket(process.pid, peer[1], split(self.address)[1])

        def await_link():
            for process in self._clients:
                if not process.link.is_set() and belongs_to(process):
                    process.link.wait()

        with client, contextlib.suppress(OSError), socket.create_connection(self._target) as server:
            responses = threading.Thread(target=self._pump, args=(server, client, await_link),
                                         daemon=True)
            responses.start()
            self._pump(client, server, await_link)
            responses.join()

    @staticmethod
    def _pump(source, sink, await_link):
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 16):
                await_link()
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)
