"""What the agents share: their settings, and the code that serves and calls them with the A2A SDK."""

import contextlib
import dataclasses
import os
import sys
import time

import httpx2
import uvicorn
from a2a.client import ClientCallContext, ClientConfig, create_client
from a2a.helpers import get_stream_response_text, new_task_from_user_message, new_text_message, new_text_part
from a2a.server.agent_execution import AgentExecutor
from a2a.server.request_handlers import DefaultRequestHandler
from a2a.server.routes import create_agent_card_routes, create_jsonrpc_routes, create_rest_routes
from a2a.server.tasks import InMemoryTaskStore, TaskUpdater
from a2a.types import AgentCapabilities, AgentCard, AgentInterface, AgentSkill, Role, SendMessageRequest, TaskState
from starlette.applications import Starlette
from starlette.responses import Response
from starlette.routing import Route

# These are names in the mesh. The SDKs reach them through the node, because `gossamer exec` sets http_proxy.
TOOLS_URL = "http://tools/mcp"
os.environ.setdefault("OPENAI_BASE_URL", "http://llm/v1")
os.environ.setdefault("OPENAI_API_KEY", "unused")
MODEL = os.environ.get("MODEL", "gpt-4o-mini")
DRAIN_SECONDS = float(
    os.environ.get("DRAIN_SECONDS", 0)
)  # not needed with `gossamer exec`, which drains its command itself

# A node cannot tell which incoming request has caused an outgoing one. So each agent copies these headers:
# the first two keep a trace together, and routes can choose a version by the third.
PASSED_ON = "traceparent", "tracestate", "x-experiment"


@dataclasses.dataclass
class Reply:
    state: int  # a TaskState
    text: str
    task_id: str | None = None


def conclude(text):
    """A specialist's prompt asks the model to begin with "Sorry" if it cannot help. The task has then failed."""
    return Reply(TaskState.TASK_STATE_FAILED if "Sorry" in text[:10] else TaskState.TASK_STATE_COMPLETED, text)


class Executor(AgentExecutor):
    """Runs each turn of a task as `await answer(text, task_id, headers)`, which returns a Reply."""

    def __init__(self, answer):
        self.answer = answer
        self.running = 0

    async def execute(self, context, event_queue):
        if not context.current_task:
            await event_queue.enqueue_event(new_task_from_user_message(context.message))
        task = TaskUpdater(event_queue, context.task_id, context.context_id)
        await task.start_work()
        headers = {k: v for k, v in context.call_context.state["headers"].items() if k in PASSED_ON}
        self.running += 1
        try:
            reply = await self.answer(context.get_user_input(), context.task_id, headers)
        finally:
            self.running -= 1
        parts = [new_text_part(reply.text)]
        if reply.state == TaskState.TASK_STATE_COMPLETED:
            await task.add_artifact(parts)
            await task.complete()
        else:
            await task.update_status(reply.state, task.new_agent_message(parts))

    async def cancel(self, context, event_queue):
        await TaskUpdater(event_queue, context.task_id, context.context_id).cancel()


class Server(uvicorn.Server):
    """With DRAIN_SECONDS, SIGTERM first makes /healthz fail, so that the node sends new tasks elsewhere.
    Uvicorn gets the signal only when that time is over and no task runs, because the SDK then cuts all streams."""

    def __init__(self, routes, executor):
        health = Route("/healthz", lambda _: Response(status_code=503 if self.signal else 200))
        super().__init__(
            uvicorn.Config(
                Starlette(routes=[health, *routes]),
                host=os.environ.get("LISTEN", "127.0.0.1"),
                port=int(sys.argv[1]),
                log_level="warning",
            )
        )
        self.executor, self.signal, self.end = executor, None, 0

    def handle_exit(self, sig, frame):
        if self.signal or not DRAIN_SECONDS:
            super().handle_exit(sig, frame)
        self.signal, self.end = sig, time.monotonic() + DRAIN_SECONDS

    async def on_tick(self, counter):
        if self.executor.running:
            self.end = max(self.end, time.monotonic() + 1)  # a task's last events must still be sent
        if self.signal and not self.should_exit and time.monotonic() >= self.end:
            super().handle_exit(self.signal, None)
        return await super().on_tick(counter)


def serve(name, description, answer):
    """Serves an agent on the port that the command line names. Its tasks live in the memory of this process."""
    # Callers use the URL in the card. It must have the service's name, or they would bypass the mesh.
    interfaces = [
        AgentInterface(url=f"http://{name}/", protocol_binding=binding, protocol_version=version)
        for version in ("1.0", "0.3")
        for binding in ("JSONRPC", "HTTP+JSON")
    ]
    card = AgentCard(
        name=name,
        description=description,
        version="1.0.0",
        supported_interfaces=interfaces,
        capabilities=AgentCapabilities(streaming=True),
        default_input_modes=["text/plain"],
        default_output_modes=["text/plain"],
        skills=[AgentSkill(id=name, name=name, description=description, tags=[name])],
    )
    executor = Executor(answer)
    handler = DefaultRequestHandler(executor, InMemoryTaskStore(), card)
    routes = [
        *create_agent_card_routes(card),
        *create_jsonrpc_routes(handler, "/", enable_v0_3_compat=True),
        *create_rest_routes(handler, enable_v0_3_compat=True),
    ]
    with contextlib.suppress(KeyboardInterrupt):
        Server(routes, executor).run()


clients = {}


async def call(name, text, task_id, headers):
    """Sends text to an agent, and returns its Reply. With a task_id, this is the next turn of that task."""
    if name not in clients:
        http = httpx2.AsyncClient(timeout=300)  # the default of 5 s is too short for a real model
        clients[name] = await create_client(f"http://{name}", ClientConfig(httpx_client=http))
    request = SendMessageRequest(message=new_text_message(text, task_id=task_id, role=Role.ROLE_USER))
    reply = Reply(TaskState.TASK_STATE_SUBMITTED, "")
    async for event in clients[name].send_message(request, context=ClientCallContext(service_parameters=headers)):
        reply.text += get_stream_response_text(event)
        if event.HasField("status_update"):
            reply.state, reply.task_id = event.status_update.status.state, event.status_update.task_id
    return reply
