"""An OTLP/HTTP collector. It decodes by the protocol's field numbers, without gossamer's schema."""

import collections
import types

from .app import App


def _varint(data, at):
    n = shift = 0
    while data[at] & 128:
        n, shift, at = n | (data[at] & 127) << shift, shift + 7, at + 1
    return n | data[at] << shift, at + 1


def _fields(data):
    found, at = collections.defaultdict(list), 0
    while at < len(data):
        key, at = _varint(data, at)
        value, at = (8, at) if key & 7 == 1 else _varint(data, at)
        if key & 7:
            value, at = data[at : at + value], at + value
        found[key >> 3].append(value)
    return found


def _attributes(items):
    pairs = ((f[1][0].decode(), _fields(f[2][0])) for f in map(_fields, items))
    return {key: value[1][0].decode() if 1 in value else value[3][0] for key, value in pairs}


class Collector(App):
    """It responds with .status, and keeps the spans if that is 200."""

    def __init__(self):
        self.spans, self.bodies, self.response = [], b"", b""
        super().__init__("collector")

    def _judge(self, m):
        pass

    def _do_v1(self, stream, m, argument):
        body, status = stream.body(m).body, self.status
        self.bodies += body
        for group in map(_fields, _fields(body)[1] if status == 200 else ()):
            resource = _attributes(_fields(group[1][0])[1])
            for s in map(_fields, _fields(group[2][0])[2]):
                self.spans.append(
                    types.SimpleNamespace(
                        trace=s[1][0].hex(),
                        id=s[2][0].hex(),
                        parent=b"".join(s[4]).hex(),
                        name=s[5][0].decode(),
                        kind={1: "internal", 2: "server", 3: "client"}[s[6][0]],
                        failed=15 in s,
                        resource=resource,
                        service=resource["service.name"],
                        attributes=_attributes(s[9]),
                    )
                )
        self._send(stream, m, status, self.response)

    def of(self, trace):
        return [s for s in list(self.spans) if s.trace == trace]
