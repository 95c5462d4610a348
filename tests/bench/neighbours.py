#!/usr/bin/env python3
"""How long a small GET waits while another client of the same worker ends many large prompts with one packet.

The prompts consist of tiny values, which are the slowest to parse. The exit status is 1 if a GET has waited for more than 0.2 s."""

import multiprocessing
import socket
import statistics
import struct
import sys
import time

import harness

IP, LIMIT_S = "127.0.1.1", 0.2
DATA, HEADERS, RESET, SETTINGS, WINDOW = 0, 1, 3, 4, 8
END_STREAM, ACK, END_HEADERS, INITIAL_WINDOW = 1, 1, 4, 4
FIELDS = {
    ":method": "POST",
    ":scheme": "http",
    ":authority": "model",
    ":path": "/v1/chat/completions",
    "content-type": "application/json",
}


def frame(kind, flags, stream, payload=b""):
    return len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + payload


def send_prompts(prompt, count):
    """Uploads all prompts on one HTTP/2 connection, ends them together, and waits for the responses."""

    def read():
        length, kind, _, stream = struct.unpack(">3sBBI", frames.read(9))
        payload = frames.read(int.from_bytes(length, "big"))
        if kind == WINDOW:
            room[stream] += int.from_bytes(payload, "big")
        if kind == RESET or (kind == HEADERS and payload[0] != 0x88):  # HPACK's code for the status 200
            sys.exit("a prompt has failed")
        if kind == HEADERS:
            answered.add(stream)
        return payload

    streams, room, answered = range(1, 2 * count, 2), {0: 65535}, set()
    head = "".join(
        f"\0{len(name):c}{name}{len(value):c}{value}"
        for name, value in {**FIELDS, "content-length": str(len(prompt))}.items()
    ).encode()
    s = socket.create_connection((IP, 4140), timeout=120)
    frames = s.makefile("rb")
    s.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0))
    room.update(dict.fromkeys(streams, dict(struct.iter_unpack(">HI", read())).get(INITIAL_WINDOW, 65535)))
    s.sendall(frame(SETTINGS, ACK, 0))
    for stream in streams:
        s.sendall(frame(HEADERS, END_HEADERS, stream, head))
        at = 0
        while at < len(prompt):
            if part := prompt[at : at + min(16384, room[0], room[stream])]:
                s.sendall(frame(DATA, 0, stream, part))
                at, room[0], room[stream] = at + len(part), room[0] - len(part), room[stream] - len(part)
            else:
                read()
    s.sendall(b"".join(frame(DATA, END_STREAM, stream) for stream in streams))
    began = time.monotonic()
    while len(answered) < count:
        read()
    print(f"{count} prompts were answered {time.monotonic() - began:.1f} s after their end")


def main():
    args = harness.start(
        __doc__,
        prompts=(64, "how many prompts end together"),
        body=(4190000, "bytes of each"),
        models=(False, "the instance declares its models, so the node reads prompts of up to 32 MiB"),
    )
    prompt = b'{"model":"m","metadata":[[' + b"1," * (args.body // 2) + b"1]]}"
    for port in 9000, 9001:
        harness.serve_json(IP, port, lambda _: (200, {}))
    model = harness.service("model", f"{IP}:9001", **({"models": ["m"]} if args.models else {}))
    node = harness.Node(
        IP, workers=1, proxy={"buffer_mb": 1024}, services=[harness.service("app", f"{IP}:9000"), model]
    )
    node.run()
    harness.until("both services", lambda: harness.responds(node.address) and harness.responds(node.address, "model"))
    sender, waits = multiprocessing.Process(target=send_prompts, args=(prompt, args.prompts)), []
    sender.start()
    while sender.is_alive():
        began = time.monotonic()
        if not harness.responds(node.address):
            sys.exit("a GET has failed")
        waits.append(time.monotonic() - began)
        time.sleep(0.005)
    print(
        f"{len(waits)} GETs, each on a new connection: median {statistics.median(waits):.3f} s, longest {max(waits):.3f} s"
    )
    sys.exit(sender.exitcode or max(waits) > LIMIT_S)


if __name__ == "__main__":
    main()
