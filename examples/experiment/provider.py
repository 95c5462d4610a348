"""A stand-in for a model provider, on ADDRESS:PORT. It adds two numbers, and errs less often if it is asked to check its work."""

import http.server
import json
import random
import re
import sys


class Provider(http.server.BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["content-length"])))
        prompt = " ".join(message["content"] for message in request["messages"])
        is_careful = "check" in prompt
        total = sum(map(int, re.findall(r"\d+", prompt))) + (random.random() < (0.05 if is_careful else 0.4))
        text = f"I have added them twice, and the sum is {total}" if is_careful else str(total)
        body = json.dumps(
            {
                "object": "chat.completion",
                "model": request["model"],
                "choices": [{"index": 0, "finish_reason": "stop", "message": {"role": "assistant", "content": text}}],
                "usage": {"prompt_tokens": len(prompt.split()), "completion_tokens": len(text.split())},
            }
        ).encode()
        self.send_response(200)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", len(body))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


host, port = sys.argv[1].split(":")
http.server.ThreadingHTTPServer((host, int(port)), Provider).serve_forever()
