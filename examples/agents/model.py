"""model.py PORT: a script that stands in for a language model, with OpenAI's API for chat completions.

It chooses a specialist or a tool by a word of the question, and repeats what the tool returns. Like a real model,
it reacts to its prompt: "step by step" makes it slow, with "from memory" it calls no tool and cannot help, and with
"thank" it thanks the customer. If the question has the word "until", it calls its tool again and again.
"""

import http.server
import json
import os
import re
import signal
import sys
import time
import uuid

SPECIALISTS = {
    "invoice": "billing",
    "refund": "billing",
    "parcel": "shipping",
}  # the words are also the names of the tools


def text_of(messages, *roles):
    contents = (m["content"] for m in messages if m["role"] in roles)
    return " ".join(c if isinstance(c, str) else " ".join(part["text"] for part in c) for c in contents)


def respond(request):
    prompt, question, result = (text_of(request["messages"], role) for role in ("system", "user", "tool"))
    word = next((w for w in SPECIALISTS if w in question.lower()), None)
    order = re.search(r"\d+", question)
    time.sleep(2 if "step by step" in prompt else 0.15)
    if "response_format" in request:
        return {"content": json.dumps({"specialist": SPECIALISTS.get(word, "nobody")})}
    if "error" in result.lower():
        return {"content": "Sorry, I cannot find that order."}
    if result and "until" not in question:
        return {"content": f"{result} Thank you for your order!" if "thank" in prompt else result}
    if not word or not order or "from memory" in prompt:
        return {"content": "Sorry, I do not know that order."}
    function = {"name": word, "arguments": json.dumps({"order": int(order[0])})}
    return {
        "content": None,
        "tool_calls": [{"id": f"call_{uuid.uuid4().hex}", "type": "function", "function": function}],
    }


class Model(http.server.BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["content-length"])))
        message = {"role": "assistant", **respond(request)}
        read, written = len(str(request["messages"])) // 4, len(str(message)) // 4  # a token has about 4 characters
        body = json.dumps(
            {
                "id": f"chatcmpl-{uuid.uuid4().hex}",
                "object": "chat.completion",
                "created": int(time.time()),
                "model": request["model"],
                "choices": [
                    {"index": 0, "message": message, "finish_reason": "stop" if message["content"] else "tool_calls"}
                ],
                "usage": {"prompt_tokens": read, "completion_tokens": written, "total_tokens": read + written},
            }
        ).encode()
        self.send_response(200)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", len(body))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


signal.signal(signal.SIGTERM, lambda *_: sys.exit())  # the first process of a container would ignore it
http.server.ThreadingHTTPServer.request_queue_size = 128
http.server.ThreadingHTTPServer((os.environ.get("LISTEN", "127.0.0.1"), int(sys.argv[1])), Model).serve_forever()
