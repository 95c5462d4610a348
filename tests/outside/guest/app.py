"""What runs inside the machines of transparent.py. It knows nothing about the mesh.

app.py web        HTTP on port 8080: /, /count, /healthz, /ws and /v1/chat/completions
app.py grpc       gRPC health and reflection on port 9000
app.py CLIENT     one call by httpx, openai or websocket; prints the result
app.py load [N]   POSTs to http://web/: N of them, or else until the input ends
"""

import asyncio
import collections
import concurrent.futures
import http.client
import itertools
import json
import socket
import sys
import threading
import time


def web():
    from aiohttp import web

    served = collections.Counter()

    async def hello(request):
        served[request.method] += 1
        await asyncio.sleep(float(await request.text() or 0))
        return web.Response(text=f"hello from {socket.gethostname()}\n")

    async def count(_):
        return web.Response(text=str(served["POST"]))

    async def chat(_):
        return web.json_response({"choices": [{"message": {"content": f"hello from {socket.gethostname()}"}}]})

    async def echo(request):
        ws = web.WebSocketResponse()
        await ws.prepare(request)
        async for message in ws:
            await ws.send_str(f"{message.data} from {socket.gethostname()}")
        return ws

    app = web.Application()
    app.add_routes(
        [
            web.route("*", "/", hello),
            web.get("/count", count),
            web.get("/healthz", count),
            web.get("/ws", echo),
            web.post("/v1/chat/completions", chat),
        ]
    )
    # It drops its requests at once when it is stopped, so only the mesh can drain it.
    web.run_app(app, port=8080, handle_signals=False, print=None)


def grpc():
    import grpc
    from grpc_health.v1 import health, health_pb2_grpc
    from grpc_reflection.v1alpha import reflection

    server = grpc.server(concurrent.futures.ThreadPoolExecutor(4))
    health_pb2_grpc.add_HealthServicer_to_server(health.HealthServicer(), server)
    reflection.enable_server_reflection([health.SERVICE_NAME, reflection.SERVICE_NAME], server)
    server.add_insecure_port("127.0.0.1:9000")
    server.start()
    server.wait_for_termination()


def httpx():
    import httpx

    print(httpx.get("http://web/").text)


def openai():
    import openai

    client = openai.OpenAI(base_url="http://web/v1", api_key="none", max_retries=0)
    print(client.chat.completions.create(model="m", messages=[]).choices[0].message.content)


def websocket():
    import aiohttp

    async def talk():
        async with aiohttp.ClientSession() as session, session.ws_connect("ws://web/ws") as ws:
            await ws.send_str("hello")
            print(await ws.receive_str())

    asyncio.run(talk())


def load(total=None):
    """Nothing is retried. Two clients keep their connection, two resolve the name and connect for each request,
    and one has slow requests. For each line of input, it prints the counts once 100 more requests have ended."""
    outcomes, changed, numbers, stop = (
        collections.Counter(),
        threading.Condition(),
        itertools.count(),
        threading.Event(),
    )

    def client(keeps, body):
        connection = http.client.HTTPConnection("web", timeout=30)
        while not stop.is_set() and next(numbers) < int(total or 1_000_000):
            try:
                connection.request("POST", "/", body)
                response = connection.getresponse()
                response.read()
                outcome = "ok" if response.status == 200 else f"{response.status} {response.getheader('proxy-status')}"
            except (OSError, http.client.HTTPException) as e:
                outcome = repr(e)
            if not keeps or outcome != "ok":
                connection.close()
            with changed:
                outcomes[outcome] += 1
                changed.notify()
            time.sleep(0.01)

    clients = [
        threading.Thread(target=client, args=args)
        for args in [(True, ""), (True, ""), (False, ""), (False, ""), (True, "0.5")]
    ]
    for c in clients:
        c.start()
    for _ in [] if total else sys.stdin:
        with changed:
            enough = outcomes.total() + 100
            changed.wait_for(lambda: outcomes.total() >= enough, timeout=60)
            print(json.dumps(outcomes), flush=True)
            outcomes.clear()
    if not total:
        stop.set()
    for c in clients:
        c.join()
    print(json.dumps(outcomes))


{f.__name__: f for f in (web, grpc, httpx, openai, websocket, load)}[sys.argv[1]](*sys.argv[2:])
