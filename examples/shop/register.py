#!/usr/bin/env python3
"""Keeps a gRPC server registered in Synod, where the balancers find it, until SIGTERM or SIGINT.

Run this program beside a server in any language, or use it as a module:

    with registered(Store("http://127.0.0.1:2379"), "greeter", "10.0.0.7:50051"):
        server.wait_for_termination()

It needs only the standard library, because it uses the store's JSON gateway.
"""
import argparse
import base64
import contextlib
import http.client
import json
import logging
import os
import signal
import ssl
import threading
import urllib.error
import urllib.request
from collections.abc import Iterator
from typing import Any

LEASE_SECONDS = 10
REFRESH_INTERVAL_SECONDS = 2
TIMEOUT_SECONDS = 5

# The gRPC codes INVALID_ARGUMENT and UNAUTHENTICATED, for a missing and for an expired token.
_LOGIN_CODES = (3, 16)

Message = dict[str, Any]
_log = logging.getLogger(__name__)


class StoreError(Exception):
    """A failed call. `code` is the gRPC status code, or None if the store did not respond."""

    def __init__(self, message: str, code: int | None = None) -> None:
        super().__init__(message)
        self.code = code


class Store:
    """A client of the JSON gateway that logs in whenever the store asks for a token."""

    def __init__(self, url: str, user: str = "", password: str = "",
                 tls: ssl.SSLContext | None = None) -> None:
        self._url = url.rstrip("/")
        self._credentials = {"name": user, "password": password}
        self._token = ""
        self._opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))

    def call(self, method: str, request: Message) -> Message:
        """Calls a method such as "kv/put". Raises StoreError."""
        try:
            return self._post(method, request)
        except StoreError as error:
            if error.code not in _LOGIN_CODES or not self._credentials["name"]:
                raise
        self._token = ""
        self._token = self._post("auth/authenticate", self._credentials)["token"]
        return self._post(method, request)

    def _post(self, method: str, request: Message) -> Message:
        headers = {"Authorization": self._token} if self._token else {}
        post = urllib.request.Request(f"{self._url}/v3/{method}", json.dumps(request).encode(),
                                      headers)
        try:
            try:
                response = self._opener.open(post, timeout=TIMEOUT_SECONDS)
            except urllib.error.HTTPError as error:
                response = error  # Its body has the status.
            with response:
                body: Message = json.load(response)
        except json.JSONDecodeError as error:
            raise StoreError(f"{self._url} is not the port of a store") from error
        except (OSError, ValueError, http.client.HTTPException) as error:
            raise StoreError(f"{self._url}: {error}") from error

        # A streaming method wraps its status in "error", and its response in "result".
        status = body["error"] if isinstance(body.get("error"), dict) else body
        if "code" in status or response.status != http.HTTPStatus.OK:
            raise StoreError(status.get("message", str(status)), status.get("code"))
        result: Message = body.get("result", body)
        return result


def _encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def _renew_lease(store: Store, lease: str | None) -> str:
    """Returns `lease`, or a new lease if the store reports that it has expired."""
    if lease is not None and int(store.call("lease/keepalive", {"ID": lease}).get("TTL", 0)) > 0:
        return lease
    return str(store.call("lease/grant", {"TTL": LEASE_SECONDS})["ID"])


def _keep_registered(store: Store, key: str, address: str, stop: threading.Event) -> None:
    lease = None
    last_report = ""
    while not stop.is_set():
        try:
            lease = _renew_lease(store, lease)
            put = {"key": _encode(key), "value": _encode(address), "lease": lease}
            has_lease = {"key": _encode(key), "target": "LEASE", "result": "EQUAL", "lease": lease}
            store.call("kv/txn", {"compare": [has_lease], "failure": [{"request_put": put}]})
            level, report = logging.INFO, f"registered as {key}"
        except StoreError as error:
            # Leases outlast an outage of the store, so keep this one until the store reports its
            # end.
            level, report = logging.WARNING, f"cannot register: {error}"
        if report != last_report:
            _log.log(level, "%s", report)
        last_report = report
        stop.wait(REFRESH_INTERVAL_SECONDS)

    try:
        if lease is not None:
            store.call("lease/revoke", {"ID": lease})
    except StoreError as error:
        _log.warning("cannot deregister: %s", error)


@contextlib.contextmanager
def registered(store: Store, pool: str, address: str) -> Iterator[None]:
    """Keeps `address` under services/POOL/, and registers it again if the lease or key is lost.

    To stop without failing a call, leave the block first, and then stop the server gracefully.
    """
    stop = threading.Event()
    thread = threading.Thread(target=_keep_registered,
                              args=(store, f"services/{pool}/{address}", address, stop))
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("store", help="the balancer's URL, such as http://127.0.0.1:2379")
    parser.add_argument("pool")
    parser.add_argument("address", help="the server's HOST:PORT")
    parser.add_argument("--user", default="", help="its password is in the variable SHOP_PASSWORD")
    parser.add_argument("--tls-dir", help="a directory with ca.crt, tls.crt and tls.key")
    args = parser.parse_args()
    if not args.store.startswith(("http://", "https://")):
        parser.error("the store's URL must start with http:// or https://")
    host, _, port = args.address.rpartition(":")
    if not host or not port.isdecimal() or not 0 < int(port) < 2**16:
        parser.error("the address must have the form HOST:PORT")

    tls = None
    if args.tls_dir:
        try:
            tls = ssl.create_default_context(cafile=f"{args.tls_dir}/ca.crt")
            tls.load_cert_chain(f"{args.tls_dir}/tls.crt", f"{args.tls_dir}/tls.key")
        except OSError as error:
            parser.error(f"cannot load the files in {args.tls_dir}: {error}")

    if args.user and "SHOP_PASSWORD" not in os.environ:
        parser.error("--user requires the variable SHOP_PASSWORD")

    logging.basicConfig(level=logging.INFO, format="%(message)s")
    stop_signals = {signal.SIGINT, signal.SIGTERM}
    signal.pthread_sigmask(signal.SIG_BLOCK, stop_signals)
    store = Store(args.store, args.user, os.environ.get("SHOP_PASSWORD", ""), tls)
    with registered(store, args.pool, args.address):
        signal.sigwait(stop_signals)


if __name__ == "__main__":
    main()
