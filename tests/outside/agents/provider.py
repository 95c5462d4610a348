"""A scripted model provider. Its errors come from users' reports, not from gossamer's table."""

import contextlib
import gzip
import http.server
import json
import threading
import uuid

from lib.addresses import new_address


def error(message, **fields):
    return {"error": {"message": message, **fields}}


# These blame the target. Each comment names an issue on GitHub.
ERRORS = {
    "openai-quota": (
        429,
        error(  # continuedev/continue#11744
            "You exceeded your current quota, please check your plan and billing details.",
            type="insufficient_quota",
            code="insufficient_quota",
        ),
    ),
    "openai-region": (
        403,
        error(  # home-assistant/core#120072
            "Country, region, or territory not supported",
            code="unsupported_country_region_territory",
            param=None,
            type="request_forbidden",
        ),
    ),
    "anthropic-credit": (
        400,
        {
            "type": "error",
            **error(  # Wei-Shaw/sub2api#1586
                "Your credit balance is too low to access the Anthropic API. Please go to Plans & Billing to upgrade or purchase credits.",
                type="invalid_request_error",
            ),
        },
    ),
    "gemini-region": (
        400,
        [
            error(  # FoundationAgents/OpenManus#803
                "User location is not supported for the API use.", code=400, status="FAILED_PRECONDITION"
            )
        ],
    ),
    "azure-key": (
        401,
        error(  # SciSharp/BotSharp#386
            "Access denied due to invalid subscription key or wrong API endpoint. Make sure to provide a valid key for an active "
            "subscription and use a correct regional API endpoint for your resource.",
            code="401",
        ),
    ),
    "azure-firewall": (
        403,
        error(  # Azure-Samples/azure-sql-db-chatbot#3
            "Access denied due to Virtual Network/Firewall rules.", code="403"
        ),
    ),
    "azure-network": (
        403,
        error(  # continuedev/continue#12547
            "A Virtual Network is configured for this resource. Please use the correct endpoint for making requests. "
            "Check https://aka.ms/cogsvc-vnet for more details.",
            code="403",
        ),
    ),
    "openrouter-credit": (
        402,
        error(  # open-assistant-org/open-assistant#80
            "Insufficient credits. Add more using https://openrouter.ai/settings/credits", code=402
        ),
    ),
    "openrouter-low-credit": (
        402,
        error(  # continuedev/continue#10298
            "This request requires more credits, or fewer max_tokens. You requested up to 4096 tokens, but can only afford 4000.",
            code=402,
        ),
    ),
}

# The events of a stream, up to its first token.
STREAMS = {
    "/v1/chat/completions": [
        {"id": "1", "object": "chat.completion.chunk", "model": "m", "choices": [{"index": 0, "delta": delta}]}
        for delta in ({"role": "assistant", "content": "", "refusal": None}, {"content": "Hi"})
    ],
    "/v1/messages": [
        {
            "type": "message_start",
            "message": {
                "id": "1",
                "type": "message",
                "role": "assistant",
                "model": "m",
                "content": [],
                "usage": {"input_tokens": 9, "output_tokens": 1},
            },
        },
        {"type": "content_block_start", "index": 0, "content_block": {"type": "text", "text": ""}},
        {"type": "ping"},
        {"type": "content_block_delta", "index": 0, "delta": {"type": "text_delta", "text": "Hi"}},
    ],
}


class Handler(http.server.BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def do_GET(self):
        name = self.path.rpartition("/")[2]
        if name in self.server.stored:
            return self.reply(200, {"id": name, "object": "response", "output": []})
        self.reply(404, error(f"Response with id '{name}' not found.", type="invalid_request_error", code=None))

    def do_POST(self):
        self.body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.calls += 1
        with contextlib.suppress(ConnectionError):
            self.server.behavior(self)

    def reply(self, status, document, headers=()):
        body, headers = json.dumps(document, indent=2).encode(), dict(headers)
        if "gzip" in self.headers.get("Accept-Encoding", ""):
            body, headers["Content-Encoding"] = gzip.compress(body), "gzip"
        self.send_response(status)
        for field in {"Content-Type": "application/json", "Content-Length": len(body), **headers}.items():
            self.send_header(*field)
        self.end_headers()
        self.wfile.write(body)


def fails(*response):
    return lambda h: h.reply(*response)


def hangs(h):
    h.rfile.read(1)


def stalls(h, end=-1):
    h.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n")
    for event in STREAMS[h.path][:end]:
        name = f"event: {event['type']}\n" if "type" in event else ""
        h.wfile.write(f"{name}data: {json.dumps(event)}\n\n".encode())
    hangs(h)


def stalls_after_a_token(h):
    stalls(h, None)


def stores(h):
    """The Responses API."""
    previous = h.body.get("previous_response_id")
    if previous and previous not in h.server.stored:
        return h.reply(
            400,
            error(
                f"Previous response with id '{previous}' not found.",
                type="invalid_request_error",
                param="previous_response_id",
                code="previous_response_not_found",
            ),
        )
    h.server.stored.append(f"resp_{uuid.uuid4().hex}")
    h.reply(200, {"id": h.server.stored[-1], "object": "response", "status": "completed", "output": []})


class Provider(http.server.ThreadingHTTPServer):
    """Serves until the process exits."""

    def __init__(self, behavior):
        super().__init__((new_address(), 0), Handler)
        self.behavior, self.calls, self.stored, self.url = behavior, 0, [], "http://%s:%d" % self.server_address
        threading.Thread(target=self.serve_forever, daemon=True).start()
