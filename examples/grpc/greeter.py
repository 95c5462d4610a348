"""A small gRPC server and client. They send plain bytes, so they need no generated code.

greeter.py serve VERSION ADDRESS
greeter.py call METHOD COUNT        makes the calls on one connection, and counts the results
"""

import collections
import concurrent.futures
import itertools
import sys

import grpc
from grpc_health.v1 import health, health_pb2_grpc


def serve(version, address):
    calls = itertools.count()

    def hello(request, context):
        return version.encode()

    def flaky(request, context):
        if next(calls) % 10 == 0:
            context.abort(grpc.StatusCode.UNAVAILABLE, "try again")
        return version.encode()

    server = grpc.server(concurrent.futures.ThreadPoolExecutor(4))
    server.add_generic_rpc_handlers(
        [
            grpc.method_handlers_generic_handler(
                "demo.Greeter",
                {
                    "Hello": grpc.unary_unary_rpc_method_handler(hello),
                    "Flaky": grpc.unary_unary_rpc_method_handler(flaky),
                },
            )
        ]
    )
    statuses = health.HealthServicer()
    statuses.set("demo.Greeter", "SERVING")
    health_pb2_grpc.add_HealthServicer_to_server(statuses, server)
    server.add_insecure_port(address)
    server.start()
    server.wait_for_termination()


def call(method, count):
    results = collections.Counter()
    with grpc.insecure_channel("greeter:50051") as channel:
        for _ in range(int(count)):
            try:
                results[channel.unary_unary(f"/demo.Greeter/{method}")(b"", timeout=10).decode()] += 1
            except grpc.RpcError as e:
                results[e.code().name] += 1
    for result, n in sorted(results.items()):
        print(n, result)


{"serve": serve, "call": call}[sys.argv[1]](*sys.argv[2:])
