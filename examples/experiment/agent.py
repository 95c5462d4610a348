"""agent.py VERSION ADDRESS:PORT - answers GET /A/B with the help of a model, and scores its own answer."""

import http.server
import sys

import openai

PROMPTS = {
    "v1": "Answer briefly.",
    "v2": "Think step by step, check your work, and end with the result.",
}

# The call goes through the node that http_proxy names. The node adds the provider's key.
client = openai.OpenAI(base_url="http://llm/v1", api_key="unused")


class Agent(http.server.BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def do_GET(self):
        a, b = map(int, self.path.strip("/").split("/"))
        completion = client.chat.completions.create(
            model="small",
            messages=[
                {"role": "system", "content": PROMPTS[sys.argv[1]]},
                {"role": "user", "content": f"What is {a} plus {b}?"},
            ],
        )
        answer = completion.choices[0].message.content
        body = f"{answer}\n".encode()
        self.send_response(200)
        self.send_header("x-gossamer-score", int(answer.rstrip(".").split()[-1] == str(a + b)))
        self.send_header("content-length", len(body))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


host, port = sys.argv[2].split(":")
http.server.ThreadingHTTPServer((host, int(port)), Agent).serve_forever()
