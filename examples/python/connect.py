"""Connects to the cluster that etcdctl's environment variables select."""
import os
import pathlib

import grpc

TIMEOUT_SECONDS = 5
# By default, gRPC rejects a response of more than 4 MiB, such as a long list.
OPTIONS = [("grpc.max_receive_message_length", -1)]


def connect():
    """Returns a channel to the first of ETCDCTL_ENDPOINTS. Uses TLS if ETCDCTL_CACERT is set."""
    endpoint = os.environ.get("ETCDCTL_ENDPOINTS") or "127.0.0.1:2379"
    address = endpoint.split(",")[0].split("://")[-1]
    if ca_file := os.environ.get("ETCDCTL_CACERT"):
        credentials = grpc.ssl_channel_credentials(pathlib.Path(ca_file).read_bytes())
        return grpc.secure_channel(address, credentials, OPTIONS)
    return grpc.insecure_channel(address, OPTIONS)
