"""An agent and a client with version 0.3 of the A2A SDK, which cannot share a Python with version 1.

a2a03.py serve PORT
a2a03.py call FILE PROXIES       PROXIES is JSON: {caller: {node: URL}}; it prints the outcomes that were not expected
"""

import asyncio
import contextlib
import json
import sys
import uuid

import httpx
import uvicorn
from a2a import types
from a2a.client import A2ACardResolver, ClientConfig, ClientFactory
from a2a.server.agent_execution import AgentExecutor
from a2a.server.apps import A2AStarletteApplication
from a2a.server.apps.rest.rest_adapter import RESTAdapter
from a2a.server.request_handlers import DefaultRequestHandler
from a2a.server.tasks import InMemoryTaskStore, TaskUpdater
from a2a.utils import new_task

from witness import Witness


class Executor(AgentExecutor):
    """Responds to the questions below as the billing agent does."""

    async def execute(self, context, event_queue):
        if not context.current_task:
            await event_queue.enqueue_event(new_task(context.message))
        task, text = TaskUpdater(event_queue, context.task_id, context.context_id), context.get_user_input()
        await task.start_work()
        await asyncio.sleep(0.5)
        if "garbage" in text:
            raise KeyError("customer_name")
        await (
            task.requires_input(final=True) if "refund" in text else task.failed() if "700" in text else task.complete()
        )

    async def cancel(self, context, event_queue):
        await TaskUpdater(event_queue, context.task_id, context.context_id).cancel()


def serve(port):
    url = "http://legacy"
    card = types.AgentCard(
        name="legacy",
        description="",
        version="1",
        url=url,
        skills=[],
        default_input_modes=[],
        default_output_modes=[],
        additional_interfaces=[types.AgentInterface(url=url, transport="HTTP+JSON")],
        capabilities=types.AgentCapabilities(streaming=True),
    )
    handler = DefaultRequestHandler(Executor(), InMemoryTaskStore())
    app = A2AStarletteApplication(card, handler).build()
    for (path, method), route in RESTAdapter(card, handler).routes().items():
        app.add_route(path, route, methods=[method])
    uvicorn.run(app, port=int(port), log_level="warning")


class Client:
    async def connect(self, witness, proxy, service):
        self.witness, self.service, http = witness, service, httpx.AsyncClient(proxy=proxy, timeout=60)
        with witness.call(service):
            card = await A2ACardResolver(http, f"http://{service}").get_agent_card()
        binding = "HTTP+JSON" if witness.caller.startswith("rest") else "JSONRPC"
        config = ClientConfig(
            httpx_client=http, supported_transports=[binding], streaming=witness.caller.endswith("stream")
        )
        self.sdk = ClientFactory(config).create(card)
        return self

    async def send(self, text, task=None):
        message = types.Message(
            message_id=str(uuid.uuid4()), role="user", parts=[types.TextPart(text=text)], task_id=task
        )
        with contextlib.suppress(Exception), self.witness.call(self.service) as record:
            async for result, _ in self.sdk.send_message(message):
                record.update(task=result.id, outcome=result.status.state.name)
        return record

    async def get(self, task):
        with contextlib.suppress(Exception), self.witness.call(self.service, task) as record:
            record["outcome"] = (await self.sdk.get_task(types.TaskQueryParams(id=task))).status.state.name
        return record


async def converse(file, caller, proxies, service):
    def check(wanted, record):
        if wanted != ("raised" if record["raised"] else record["outcome"]):
            print(f"{caller} to {service}: wanted {wanted}, got {record['outcome']}")
        return record["task"]

    clients = [await Client().connect(Witness(file, node, caller), proxy, service) for node, proxy in proxies.items()]
    for here, there in zip(clients, clients[1:] + clients):
        check("completed", await here.send("invoice 7"))
        check("completed", await there.send("yes", check("input_required", await here.send("refund 7"))))
        task = check("failed", await here.send("invoice 700"))
        for client in here, there:
            check("failed", await client.get(task))
    check("raised", await here.send("garbage"))


async def call(file, proxies):
    for service in "billing", "legacy":
        await asyncio.gather(*(converse(file, caller, urls, service) for caller, urls in json.loads(proxies).items()))


if __name__ == "__main__":
    serve(sys.argv[2]) if sys.argv[1] == "serve" else asyncio.run(call(*sys.argv[2:]))
