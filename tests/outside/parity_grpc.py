"""parity_grpc.py serve|hold ADDRESS: a gRPC server that sends keep-alive pings, or a client with one open stream."""

import asyncio
import sys

import grpc

KEEP_ALIVE = [
    ("grpc.keepalive_time_ms", 10000),
    ("grpc.keepalive_timeout_ms", 10000),
    ("grpc.http2.ping_timeout_ms", 10000),
    ("grpc.http2.max_pings_without_data", 0),
]


async def serve(address):
    streams = []

    async def hold(request, context):
        streams.append(context)
        try:
            yield b"first"
            await asyncio.sleep(int(request))
            yield b"last"
        finally:
            streams.remove(context)

    async def count(request, context):
        yield b"%d" % len(streams)

    async def fail(request, context):
        await context.abort(grpc.StatusCode.INVALID_ARGUMENT, request.decode())

    server = grpc.aio.server(options=[*KEEP_ALIVE, ("grpc.http2.min_ping_interval_without_data_ms", 5000)])
    server.add_generic_rpc_handlers(
        [
            grpc.method_handlers_generic_handler(
                "test", {f.__name__: grpc.unary_stream_rpc_method_handler(f) for f in (hold, count, fail)}
            )
        ]
    )
    server.add_insecure_port(address)
    await server.start()
    await server.wait_for_termination()


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        asyncio.run(serve(sys.argv[2]))
    with grpc.insecure_channel(sys.argv[2]) as channel:
        for message in channel.unary_stream("/test/hold")(b"999"):
            print(message, flush=True)
