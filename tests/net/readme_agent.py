"""readme_agent.py PORT: the reader's own agent, for the test of the top README.

It answers a GET with its port and with the answer of a model. Like OpenAI's SDK, it takes the base
URL, the key and the proxy from its environment. It also plays the provider, who answers a POST with
the key that it has received.
"""

import http.server
import json
import os
import sys
import urllib.request

PORT = int(sys.argv[1])


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        call = urllib.request.Request(
            os.environ["OPENAI_BASE_URL"] + "/chat/completions",
            b'{"model": "m"}',
            {"Authorization": "Bearer " + os.environ["OPENAI_API_KEY"], "Content-Type": "application/json"},
        )
        with urllib.request.urlopen(call) as response:
            self.respond({"port": PORT, "answer": json.load(response)["choices"][0]["message"]["content"]})

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.respond(
            {
                "model": "m",
                "choices": [{"message": {"content": self.headers["Authorization"]}}],
                "usage": {"prompt_tokens": 7, "completion_tokens": 3},
            }
        )

    def respond(self, value):
        body = json.dumps(value).encode() + b"\n"
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


http.server.ThreadingHTTPServer(("127.0.0.1", PORT), Handler).serve_forever()
