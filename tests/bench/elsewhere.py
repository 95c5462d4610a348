#!/usr/bin/env python3
"""Calls that only one of three instances can serve. How many reach another instance, and fail?

cases
  model     each instance has another model
  mcp, a2a  a task is created on one instance, and then read

The instances are scripted. --instances 1 is the control, in which no call can fail."""

import functools
import json
import sys
import uuid

import harness

IP, CALLS = "127.0.1.1", 90
tasks = {}  # the port of the instance that has each task


def respond(case, port, body):
    if not body:
        return 200, {"object": "list", "data": [{"id": f"m{port}", "object": "model"}]}
    request = json.loads(body)
    if case != "model":
        return 200, {"jsonrpc": "2.0", "id": request["id"], **respond_with_task(case, port, request)}
    if request["model"] != f"m{port}":
        return 404, {
            "error": {
                "message": f"The model `{request['model']}` does not exist.",
                "type": "NotFoundError",
                "code": 404,
            }
        }
    return 200, {"object": "chat.completion", "model": request["model"], "choices": [{"message": {"content": "x"}}]}


def respond_with_task(case, port, request):
    task = request["params"].get("taskId") or request["params"].get("id") or str(uuid.uuid4())
    if tasks.setdefault(task, port) != port:
        return {"error": {"code": -32602 if case == "mcp" else -32001, "message": "Task not found"}}
    if case == "mcp":
        kind = "task" if request["method"] == "tools/call" else "complete"
        return {"result": {"resultType": kind, "taskId": task, "status": "working"}}
    state = {"id": task, "status": {"state": "TASK_STATE_WORKING"}}
    return {"result": {"task": state} if request["method"] == "SendMessage" else state}


def rpc(node, headers, method, **params):
    return harness.call(node.address, "/", {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}, headers)[1]


def call_model(node, port):
    body = {"model": f"m{port}", "messages": [{"role": "user", "content": "hi"}]}
    return harness.call(node.address, "/v1/chat/completions", body)[1]


def call_mcp(node, _):
    def send(method, **params):
        headers = {
            "accept": "application/json, text/event-stream",
            "mcp-protocol-version": "2026-07-28",
            "mcp-method": method,
            "mcp-name": params.get("taskId") or params["name"],
        }
        return rpc(node, headers, method, **params)

    return send("tasks/get", taskId=send("tools/call", name="slow")["result"]["taskId"])


def call_a2a(node, _):
    send = functools.partial(rpc, node, {"a2a-version": "1.0"})
    message = {"messageId": str(uuid.uuid4()), "role": "ROLE_USER", "parts": [{"text": "hi"}]}
    return send("GetTask", id=send("SendMessage", message=message)["result"]["task"]["id"])


def main():
    args = harness.start(
        __doc__,
        case=("model", "model, mcp or a2a"),
        instances=(3, "all on one node"),
        models=(False, "add `models: auto` to the instances"),
        workers=(1, "of the node"),
    )
    call = {"model": call_model, "mcp": call_mcp, "a2a": call_a2a}.get(args.case) or sys.exit(
        f"unknown case '{args.case}'"
    )
    ports = range(9000, 9000 + args.instances)
    for port in ports:
        harness.serve_json(IP, port, functools.partial(respond, args.case, port))
    app = harness.service("app", *(f"{IP}:{port}" for port in ports), **({"models": "auto"} if args.models else {}))
    node = harness.Node(IP, workers=args.workers, services=[app]).run()
    harness.until("healthy instances", lambda: node.healthy("app") == len(ports))
    if args.models:
        harness.until(
            "the lists of models",
            lambda: len(harness.call(node.address, "/v1/models")[1].get("data", [])) == len(ports),
        )
    print(f"failed calls of {CALLS}: {sum('error' in call(node, ports[n % len(ports)]) for n in range(CALLS))}")


if __name__ == "__main__":
    main()
