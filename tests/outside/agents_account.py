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
MODELS = {"openai": "gpt-5-2025-08-07", "anthropic": "claude-sonnet-4-5-20250929", "google": "gemini-2.5-pro"}  # in responses
money = []  # the cost of each call, as genai-prices reads it from the response
more_input = 0


def charge():
    """The tokens of the input, of its cached part, of the output, and of its reasoning part."""
    usage = 3000 + more_input + len(bill), 2000, 5002, 5000
    bill.append(usage[0] + usage[2])
    return usage


def price(provider, api, response):
    money.append(genai_prices.extract_usage(response, provider_id=provider, api_flavor=api).calc_price().total_price)


def events(documents, named=False):
    lines = ((f"event: {d['type']}\n" if named else "") + f"data: {d if isinstance(d, str) else json.dumps(d)}\n\n" for d in documents)
    return StreamingResponse(lines, media_type="text/event-stream")


async def chat(request):
    call, (input, cached, output, reasoning) = await request.json(), charge()
    head = {"id": f"chatcmpl-{uuid.uuid4().hex}", "created": 1, "model": MODELS["openai"], "object": "chat.completion"}
    usage = {"prompt_tokens": input, "completion_tokens": output, "total_tokens": input + output,
             "prompt_tokens_details": {"cached_tokens": cached}, "completion_tokens_details": {"reasoning_tokens": reasoning}}
    message = {"role": "assistant", "content": "Hello"}
    price("openai", "chat", {**head, "usage": usage})
    if not call.get("stream"):
        return JSONResponse({**head, "choices": [{"index": 0, "message": message, "finish_reason": "stop"}], "usage": usage})
    chunks = [{"choices": [{"index": 0, "delta": message}]}, {"choices": [{"index": 0, "delta": {}, "finish_reason": "stop"}]}]
    if (call.get("stream_options") or {}).get("include_usage"):
        chunks = [*({**c, "usage": None} for c in chunks), {"choices": [], "usage": usage}]
    return events([*({**head, "object": "chat.completion.chunk", **c} for c in chunks), "[DONE]"])


def response_events(call):
    head = {"id": f"resp_{uuid.uuid4().hex}", "object": "response", "created_at": 1, "model": MODELS["openai"], "output": [], "status": "in_progress",
            "parallel_tool_calls": False, "tool_choice": "auto", "tools": []}
    if call.get("generate") is False:  # Codex warms its socket up
        return [{"type": "response.created", "response": head}, {"type": "response.completed", "response": {**head, "status": "completed"}}]
    input, cached, output, reasoning = charge()
    part, at = {"type": "output_text", "text": "Hello", "annotations": []}, {"output_index": 0, "content_index": 0, "item_id": "msg_1"}
    item = {"type": "message", "id": "msg_1", "role": "assistant", "status": "completed", "content": [part]}
    usage = {"input_tokens": input, "output_tokens": output, "total_tokens": input + output,
             "input_tokens_details": {"cached_tokens": cached}, "output_tokens_details": {"reasoning_tokens": reasoning}}
    price("openai", "responses", {**head, "usage": usage})
    return [{**e, "sequence_number": i} for i, e in enumerate([
        {"type": "response.created", "response": head},
        {"type": "response.output_item.added", "output_index": 0, "item": {**item, "content": []}},
        {"type": "response.content_part.added", **at, "part": {**part, "text": ""}},
        {"type": "response.output_text.delta", **at, "delta": "Hello", "logprobs": []},
        {"type": "response.output_item.done", "output_index": 0, "item": item},
        {"type": "response.completed", "response": {**head, "status": "completed", "output": [item], "usage": usage}}])]


async def responses(request):
    call = await request.json()
    return events(response_events(call), named=True) if call.get("stream") else JSONResponse(response_events(call)[-1]["response"])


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
            usage = {"total_tokens": input + output, "input_tokens": input, "output_tokens": output, "input_token_details": {"cached_tokens": cached}}
            money.append(genai_prices.calc_price(genai_prices.Usage(input_tokens=input, cache_read_tokens=cached, output_tokens=output),
                                                 MODELS["openai"]).total_price)
            for event in ({"type": "response.created", "response": {}}, {"type": "response.output_text.delta", "delta": "Hello"},
                          {"type": "response.done", "response": {"usage": usage}}):
                await ws.send_json(event)


async def messages(request):
    call, (input, cached, output, _) = await request.json(), charge()
    usage = {"input_tokens": input - cached - 100, "cache_read_input_tokens": cached, "cache_creation_input_tokens": 100, "output_tokens": output}
    head = {"id": f"msg_{uuid.uuid4().hex}", "type": "message", "role": "assistant", "model": MODELS["anthropic"]}
    price("anthropic", "default", {**head, "usage": usage})
    if not call.get("stream"):
        return JSONResponse({**head, "content": [{"type": "text", "text": "Hello"}], "stop_reason": "end_turn", "usage": usage})
    return events([{"type": "message_start", "message": {**head, "content": [], "usage": {**usage, "output_tokens": 1}}},
                   {"type": "content_block_start", "index": 0, "content_block": {"type": "text", "text": ""}},
                   {"type": "content_block_delta", "index": 0, "delta": {"type": "text_delta", "text": "Hello"}},
                   {"type": "content_block_stop", "index": 0},
                   {"type": "message_delta", "delta": {"stop_reason": "end_turn"}, "usage": {"output_tokens": output}},
                   {"type": "message_stop"}], named=True)


async def gemini(request):
    input, cached, output, reasoning = charge()
    usage = {"promptTokenCount": input, "cachedContentTokenCount": cached, "candidatesTokenCount": output - reasoning,
             "thoughtsTokenCount": reasoning, "totalTokenCount": input + output}
    last = {"candidates": [{"content": {"role": "model", "parts": [{"text": "Hello"}]}, "finishReason": "STOP"}],
            "usageMetadata": usage, "modelVersion": MODELS["google"]}
    price("google", "default", last)
    return events([last]) if request.query_params.get("alt") == "sse" else JSONResponse(last)


def start_provider():
    listener = socket.create_server((new_address(), 0))
    routes = [Route(path, serve, methods=["POST"]) for path, serve in {
        "/v1/chat/completions": chat, "/v1/responses": responses, "/v1/messages": messages, "/{version}/models/{call}": gemini}.items()]
    app = Starlette(routes=[*routes, WebSocketRoute("/v1/responses", responses_socket), WebSocketRoute("/v1/realtime", realtime)])
    server = uvicorn.Server(uvicorn.Config(app, log_level="critical"))
    threading.Thread(target=server.run, args=([listener], ), daemon=True).start()
    return "http://%s:%d" % listener.getsockname()
