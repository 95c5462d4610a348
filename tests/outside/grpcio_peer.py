"""Both ends of interop.py's calls with Python's grpcio. Messages are plain bytes.

grpcio_peer.py serve ADDRESS VERSION
grpcio_peer.py kinds|split|silent TARGET AUTHORITY [NUMBER]     prints a result as JSON
"""

import collections
import concurrent.futures
import itertools
import json
import queue
import sys
import time

import grpc
from grpc_health.v1 import health, health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha import reflection


def serve(address, version):
    statuses = health.HealthServicer()

    def fail(request, context):
        context.set_trailing_metadata([("why-bin", b"\0\xff")])
        context.abort(grpc.StatusCode.FAILED_PRECONDITION, "not now: 100 %")

    def set_health(request, context):
        statuses.set("test.Peer", request.decode())
        return b""

    def ticks(requests, context):
        """Sends a number each second, as many as the first request says. Then it echoes one more."""
        for i in range(int(next(requests))):
            yield b"%d" % i
            time.sleep(1)
        yield next(requests)

    server = grpc.server(concurrent.futures.ThreadPoolExecutor(8), options=[("grpc.max_receive_message_length", -1)])
    server.add_generic_rpc_handlers(
        [
            grpc.method_handlers_generic_handler(
                "test.Peer",
                {
                    "Version": grpc.unary_unary_rpc_method_handler(lambda request, context: version.encode()),
                    "Fail": grpc.unary_unary_rpc_method_handler(fail),
                    "Health": grpc.unary_unary_rpc_method_handler(set_health),
                    "Join": grpc.stream_unary_rpc_method_handler(lambda requests, context: b"".join(requests)),
                    "Split": grpc.unary_stream_rpc_method_handler(lambda request, context: iter(request.split())),
                    "Echo": grpc.stream_stream_rpc_method_handler(lambda requests, context: requests),
                    "Ticks": grpc.stream_stream_rpc_method_handler(ticks),
                },
            )
        ]
    )
    statuses.set("test.Peer", "SERVING")
    health_pb2_grpc.add_HealthServicer_to_server(statuses, server)
    reflection.enable_server_reflection([health.SERVICE_NAME, reflection.SERVICE_NAME], server)
    server.add_insecure_port(address)
    server.start()
    server.wait_for_termination()


def kinds(channel):
    """The four kinds of calls, a large message, compression, an error and the health service."""
    large = bytes(range(256)) * 65536
    assert channel.unary_unary("/test.Peer/Version")(b"", timeout=30).startswith(b"v")
    assert channel.stream_unary("/test.Peer/Join")(iter([large, b"!"]), timeout=30) == large + b"!"
    assert channel.stream_unary("/test.Peer/Join")(iter([large]), compression=grpc.Compression.Gzip) == large
    assert list(channel.unary_stream("/test.Peer/Split")(b"a b c", timeout=30)) == [b"a", b"b", b"c"]
    requests = queue.SimpleQueue()
    responses = channel.stream_stream("/test.Peer/Echo")(iter(requests.get, None), timeout=30)
    for message in b"ping", large, b"pong":
        requests.put(message)
        assert next(responses) == message
    requests.put(None)
    assert list(responses) == []
    error = channel.unary_unary("/test.Peer/Fail").future(b"", timeout=30).exception()
    assert (error.code(), error.details()) == (grpc.StatusCode.FAILED_PRECONDITION, "not now: 100 %")
    assert dict(error.trailing_metadata())["why-bin"] == b"\0\xff"
    return health_pb2_grpc.HealthStub(channel).Check(health_pb2.HealthCheckRequest(), timeout=30).status


def split(channel, count):
    call = channel.unary_unary("/test.Peer/Version")
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        return collections.Counter(pool.map(lambda _: call(b"", timeout=30).decode(), range(int(count))))


def silent(channel, seconds):
    """Sends nothing while the ticks arrive, and then one more message. Prints a line at the first."""
    requests = queue.SimpleQueue()
    requests.put(seconds.encode())
    responses = channel.stream_stream("/test.Peer/Ticks")(iter(requests.get, None))
    assert next(responses) == b"0"
    print("started", flush=True)
    count = 1 + len(list(itertools.islice(responses, int(seconds) - 1)))
    requests.put(b"end")
    requests.put(None)
    assert list(responses) == [b"end"]
    return count


def set_health(channel, status):
    channel.unary_unary("/test.Peer/Health")(status.encode(), timeout=30)


if __name__ == "__main__":
    command, target, name, *rest = sys.argv[1:]
    if command == "serve":
        serve(target, name)
    with grpc.insecure_channel(
        target,
        options=[("grpc.default_authority", name), ("grpc.enable_retries", 0), ("grpc.max_receive_message_length", -1)],
    ) as c:
        print(json.dumps(globals()[command](c, *rest)))
