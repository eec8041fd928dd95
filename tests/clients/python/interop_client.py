"""Runs gRPC's interoperability test cases with grpcio.

Usage: interop_client.py ADDRESS CA_FILE CASE...

Each case is implemented by the function of the same name and follows
doc/interop-test-descriptions.md in grpc/grpc. CA_FILE is empty for a server without TLS.
"""
import queue
import sys

import grpc
import interop_pb2 as pb

REQUEST_BYTES = [27182, 8, 1828, 45904]
RESPONSE_BYTES = [31415, 9, 2653, 58979]


class Stub:
    """A stub for grpc.testing.TestService, plus two methods that the server does not implement."""

    def __init__(self, channel):
        def method(kind, path, response):
            return kind(f"/grpc.testing.{path}",
                        request_serializer=lambda message: message.SerializeToString(),
                        response_deserializer=response.FromString)

        self.empty = method(channel.unary_unary, "TestService/EmptyCall", pb.Empty)
        self.unary = method(channel.unary_unary, "TestService/UnaryCall", pb.SimpleResponse)
        self.input = method(channel.stream_unary, "TestService/StreamingInputCall",
                            pb.StreamingInputCallResponse)
        self.output = method(channel.unary_stream, "TestService/StreamingOutputCall",
                             pb.StreamingOutputCallResponse)
        self.duplex = method(channel.stream_stream, "TestService/FullDuplexCall",
                             pb.StreamingOutputCallResponse)
        self.unimplemented = method(channel.unary_unary, "TestService/UnimplementedCall", pb.Empty)
        self.unknown_service = method(channel.unary_unary, "UnimplementedService/UnimplementedCall",
                                pb.Empty)


def payload(size):
    return pb.Payload(body=bytes(size))


def make_output_request(response_bytes, request_bytes=0):
    return pb.StreamingOutputCallRequest(
        response_parameters=[pb.ResponseParameters(size=size) for size in response_bytes],
        payload=payload(request_bytes))


def expect_error(call, *arguments, **options):
    """Returns the status code and message of a unary or streaming call that must fail."""
    try:
        result = call(*arguments, **options)
        result = result if isinstance(result, (pb.Empty, pb.SimpleResponse)) else list(result)
    except grpc.RpcError as error:
        return error.code(), error.details()
    raise AssertionError(f"expected an error, got {result}")


def empty_unary(stub):
    assert stub.empty(pb.Empty()) == pb.Empty()


def large_unary(stub):
    response = stub.unary(pb.SimpleRequest(response_size=314159, payload=payload(271828)))
    assert response.payload == payload(314159)


def client_streaming(stub):
    requests = [pb.StreamingInputCallRequest(payload=payload(size)) for size in REQUEST_BYTES]
    assert stub.input(iter(requests)).aggregated_payload_size == sum(REQUEST_BYTES)


def server_streaming(stub):
    responses = stub.output(make_output_request(RESPONSE_BYTES))
    assert [response.payload for response in responses] == [payload(n) for n in RESPONSE_BYTES]


def ping_pong(stub):
    requests = queue.SimpleQueue()
    call = stub.duplex(iter(requests.get, None))
    for response_size, request_size in zip(RESPONSE_BYTES, REQUEST_BYTES):
        requests.put(make_output_request([response_size], request_size))
        assert next(call).payload == payload(response_size)
    requests.put(None)
    assert list(call) == []


def empty_stream(stub):
    assert list(stub.duplex(iter([]))) == []


def cancel_after_begin(stub):
    call = stub.input.future(iter(queue.SimpleQueue().get, None))
    call.cancel()
    assert call.code() == grpc.StatusCode.CANCELLED


def cancel_after_first_response(stub):
    requests = queue.SimpleQueue()
    call = stub.duplex(iter(requests.get, None))
    requests.put(make_output_request([31415], 27182))
    assert next(call).payload == payload(31415)
    call.cancel()
    assert call.code() == grpc.StatusCode.CANCELLED


def timeout_on_sleeping_server(stub):
    requests = queue.SimpleQueue()
    requests.put(make_output_request([], 27182))
    code, _ = expect_error(stub.duplex, iter(requests.get, None), timeout=0.001)
    assert code == grpc.StatusCode.DEADLINE_EXCEEDED, code


def status_code_and_message(stub):
    expect_status(stub, "test status message")


def special_status_message(stub):
    expect_status(stub, "\t\ntest with whitespace\r\nand Unicode BMP ☺ and non-BMP 😈\t\n")


def expect_status(stub, text):
    status = pb.EchoStatus(code=2, message=text)
    expected = (grpc.StatusCode.UNKNOWN, text)
    assert expect_error(stub.unary, pb.SimpleRequest(response_status=status)) == expected
    request = pb.StreamingOutputCallRequest(response_status=status)
    assert expect_error(stub.duplex, iter([request])) == expected


def custom_metadata(stub):
    initial = ("x-grpc-test-echo-initial", "test_initial_metadata_value")
    trailing = ("x-grpc-test-echo-trailing-bin", b"\xab\xab\xab")
    _, unary = stub.unary.with_call(pb.SimpleRequest(), metadata=[initial, trailing])
    stream = stub.duplex(iter([make_output_request([314159])]), metadata=[initial, trailing])
    assert len(list(stream)) == 1
    for call in [unary, stream]:
        assert initial in call.initial_metadata(), call.initial_metadata()
        assert trailing in call.trailing_metadata(), call.trailing_metadata()


def unimplemented_method(stub):
    assert expect_error(stub.unimplemented, pb.Empty())[0] == grpc.StatusCode.UNIMPLEMENTED


def unimplemented_service(stub):
    assert expect_error(stub.unknown_service, pb.Empty())[0] == grpc.StatusCode.UNIMPLEMENTED


def main(address, ca_file, *cases):
    if ca_file:
        with open(ca_file, "rb") as file:
            credentials = grpc.ssl_channel_credentials(file.read())
        channel = grpc.secure_channel(address, credentials)
    else:
        channel = grpc.insecure_channel(address)
    with channel:
        for case in cases:
            print(case)
            globals()[case](Stub(channel))


main(*sys.argv[1:])
