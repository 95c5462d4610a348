"""A scripted provider that keeps its own account. It bills reasoning that it never sends, so no estimate can come close.
It has the shapes of OpenAI, Anthropic and Gemini from their documentation; their real servers were not used."""

import json
import socket
import threading
import uuid

import genai_prices
import uvicorn
from starlette.applications import Starlette
from starlette.responses import JSONResponse, StreamingResponse
from starlette.routing import Route, WebSocketRoute

from lib.addresses import new_address

bill = []  # the tokens of each call
MODELS = {
    "openai": "gpt-5-2025-08-07",
    "anthropic": "claude-sonnet-4-5-20250929",
    "google": "gemini-2.5-pro",
}  # in responses
money = []  # the cost of each call, as genai-prices reads it from the response
more_input = 0
interaction_ids = []


def charge():
    """The tokens of the input, of its cached part, of the output, and of its reasoning part."""
    usage = 3000 + more_input + len(bill), 2000, 5002, 5000
    bill.append(usage[0] + usage[2])
    return usage


def price(provider, api, response):
    money.append(genai_prices.extract_usage(response, provider_id=provider, api_flavor=api).calc_price().total_price)


def price_tokens(provider, input, cached, output):
    """For the APIs whose responses genai-prices cannot read."""
    usage = genai_prices.Usage(input_tokens=input, cache_read_tokens=cached, output_tokens=output)
    money.append(genai_prices.calc_price(usage, MODELS[provider]).total_price)


def events(documents, name=None):
    """`name` is the field of each document that also names its event."""
    lines = (
        (f"event: {'done' if d == '[DONE]' else d[name]}\n" if name else "")
        + f"data: {d if isinstance(d, str) else json.dumps(d)}\n\n"
        for d in documents
    )
    return StreamingResponse(lines, media_type="text/event-stream")


async def chat(request):
    call, (input, cached, output, reasoning) = await request.json(), charge()
    head = {"id": f"chatcmpl-{uuid.uuid4().hex}", "created": 1, "model": MODELS["openai"], "object": "chat.completion"}
    usage = {
        "prompt_tokens": input,
        "completion_tokens": output,
        "total_tokens": input + output,
        "prompt_tokens_details": {"cached_tokens": cached},
        "completion_tokens_details": {"reasoning_tokens": reasoning},
    }
    message = {"role": "assistant", "content": "Hello"}
    price("openai", "chat", {**head, "usage": usage})
    if not call.get("stream"):
        return JSONResponse(
            {**head, "choices": [{"index": 0, "message": message, "finish_reason": "stop"}], "usage": usage}
        )
    chunks = [
        {"choices": [{"index": 0, "delta": message}]},
        {"choices": [{"index": 0, "delta": {}, "finish_reason": "stop"}]},
    ]
    if (call.get("stream_options") or {}).get("include_usage"):
        chunks = [*({**c, "usage": None} for c in chunks), {"choices": [], "usage": usage}]
    return events([*({**head, "object": "chat.completion.chunk", **c} for c in chunks), "[DONE]"])


def response_events(call):
    head = {
        "id": f"resp_{uuid.uuid4().hex}",
        "object": "response",
        "created_at": 1,
        "model": MODELS["openai"],
        "output": [],
        "status": "in_progress",
        "parallel_tool_calls": False,
        "tool_choice": "auto",
        "tools": [],
    }
    if call.get("generate") is False:  # Codex warms its socket up
        return [
            {"type": "response.created", "response": head},
            {"type": "response.completed", "response": {**head, "status": "completed"}},
        ]
    input, cached, output, reasoning = charge()
    part, at = (
        {"type": "output_text", "text": "Hello", "annotations": []},
        {"output_index": 0, "content_index": 0, "item_id": "msg_1"},
    )
    item = {"type": "message", "id": "msg_1", "role": "assistant", "status": "completed", "content": [part]}
    usage = {
        "input_tokens": input,
        "output_tokens": output,
        "total_tokens": input + output,
        "input_tokens_details": {"cached_tokens": cached},
        "output_tokens_details": {"reasoning_tokens": reasoning},
    }
    price("openai", "responses", {**head, "usage": usage})
    return [
        {**e, "sequence_number": i}
        for i, e in enumerate(
            [
                {"type": "response.created", "response": head},
                {"type": "response.output_item.added", "output_index": 0, "item": {**item, "content": []}},
                {"type": "response.content_part.added", **at, "part": {**part, "text": ""}},
                {"type": "response.output_text.delta", **at, "delta": "Hello", "logprobs": []},
                {"type": "response.output_item.done", "output_index": 0, "item": item},
                {
                    "type": "response.completed",
                    "response": {**head, "status": "completed", "output": [item], "usage": usage},
                },
            ]
        )
    ]


async def responses(request):
    call = await request.json()
    return (
        events(response_events(call), name="type")
        if call.get("stream")
        else JSONResponse(response_events(call)[-1]["response"])
    )


async def responses_socket(ws):
    await ws.accept()
    async for call in ws.iter_json():
        for event in response_events(call):
            await ws.send_json(event)


async def realtime(ws):
    await ws.accept()
    await ws.send_json({"type": "session.created", "session": {"type": "realtime", "model": MODELS["openai"]}})
    async for call in ws.iter_json():
        if call["type"] == "response.create":
            input, cached, output, _ = charge()
            usage = {
                "total_tokens": input + output,
                "input_tokens": input,
                "output_tokens": output,
                "input_token_details": {"cached_tokens": cached},
            }
            price_tokens("openai", input, cached, output)
            for event in (
                {"type": "response.created", "response": {}},
                {"type": "response.output_text.delta", "delta": "Hello"},
                {"type": "response.done", "response": {"usage": usage}},
            ):
                await ws.send_json(event)


async def messages(request):
    call, (input, cached, output, _) = await request.json(), charge()
    usage = {
        "input_tokens": input - cached - 100,
        "cache_read_input_tokens": cached,
        "cache_creation_input_tokens": 100,
        "output_tokens": output,
    }
    head = {"id": f"msg_{uuid.uuid4().hex}", "type": "message", "role": "assistant", "model": MODELS["anthropic"]}
    price("anthropic", "default", {**head, "usage": usage})
    if not call.get("stream"):
        return JSONResponse(
            {**head, "content": [{"type": "text", "text": "Hello"}], "stop_reason": "end_turn", "usage": usage}
        )
    return events(
        [
            {"type": "message_start", "message": {**head, "content": [], "usage": {**usage, "output_tokens": 1}}},
            {"type": "content_block_start", "index": 0, "content_block": {"type": "text", "text": ""}},
            {"type": "content_block_delta", "index": 0, "delta": {"type": "text_delta", "text": "Hello"}},
            {"type": "content_block_stop", "index": 0},
            {"type": "message_delta", "delta": {"stop_reason": "end_turn"}, "usage": {"output_tokens": output}},
            {"type": "message_stop"},
        ],
        name="type",
    )


def instance_of(schema):
    """A value that fits a JSON schema. Gemini CLI first lets a model rate each prompt, and repeats that call until it gets JSON."""
    if "properties" in schema:
        return {name: instance_of(member) for name, member in schema["properties"].items()}
    return schema.get("enum", ["Hello" if schema["type"].lower() == "string" else 1])[0]


async def gemini(request):
    schema = (await request.json()).get("generationConfig", {}).get("responseJsonSchema")
    text = json.dumps(instance_of(schema)) if schema else "Hello"
    input, cached, output, reasoning = charge()
    usage = {
        "promptTokenCount": input,
        "cachedContentTokenCount": cached,
        "candidatesTokenCount": output - reasoning,
        "thoughtsTokenCount": reasoning,
        "totalTokenCount": input + output,
    }
    last = {
        "candidates": [{"content": {"role": "model", "parts": [{"text": text}]}, "finishReason": "STOP"}],
        "usageMetadata": usage,
        "modelVersion": MODELS["google"],
    }
    price("google", "default", last)
    return events([last]) if request.query_params.get("alt") == "sse" else JSONResponse(last)


async def interactions(request):
    call = await request.json()
    if call.get("previous_interaction_id") not in (None, *interaction_ids):
        return JSONResponse({"error": {"message": "Requested entity was not found.", "code": "not_found"}}, 404)
    input, cached, output, reasoning = charge()
    price_tokens("google", input, cached, output)
    interaction_ids.append(f"v1_Chd{uuid.uuid4().hex}{uuid.uuid4().hex}")
    usage = {
        "total_tokens": input + output,
        "total_input_tokens": input,
        "input_tokens_by_modality": [{"modality": "text", "tokens": input}],
        "total_cached_tokens": cached,
        "total_output_tokens": output - reasoning,
        "total_tool_use_tokens": 0,
        "total_thought_tokens": reasoning,
    }
    text = {"text": "Hello", "type": "text"}

    def interaction(status, **fields):
        return {
            "id": interaction_ids[-1],
            "status": status,
            **fields,
            "object": "interaction",
            "model": MODELS["google"],
        }

    if not call.get("stream"):
        return JSONResponse(interaction("completed", steps=[{"type": "model_output", "content": [text]}], usage=usage))
    return events(
        [
            {"interaction": interaction("in_progress"), "event_type": "interaction.created"},
            {"interaction_id": interaction_ids[-1], "status": "in_progress", "event_type": "interaction.status_update"},
            {"index": 0, "step": {"type": "model_output"}, "event_type": "step.start"},
            {"index": 0, "delta": text, "event_type": "step.delta"},
            {"index": 0, "event_type": "step.stop"},
            {"interaction": interaction("completed", usage=usage), "event_type": "interaction.completed"},
            "[DONE]",
        ],
        name="event_type",
    )


def start_provider():
    listener = socket.create_server((new_address(), 0))
    routes = [
        Route(path, serve, methods=["POST"])
        for path, serve in {
            "/v1/chat/completions": chat,
            "/v1/responses": responses,
            "/v1/messages": messages,
            "/{version}/models/{call}": gemini,
            "/{version}/interactions": interactions,
        }.items()
    ]
    app = Starlette(
        routes=[*routes, WebSocketRoute("/v1/responses", responses_socket), WebSocketRoute("/v1/realtime", realtime)]
    )
    server = uvicorn.Server(uvicorn.Config(app, log_level="critical"))
    threading.Thread(target=server.run, args=([listener],), daemon=True).start()
    return "http://%s:%d" % listener.getsockname()
