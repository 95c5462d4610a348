#!/usr/bin/python3
"""h2spec in its strict mode against the outbound listener of a node, with an application behind it."""

import subprocess
import sys
import xml.etree.ElementTree as xml

import counterparts
from lib import gossamer

# Cases that may fail. nghttpd fails each of them, too: run this with its port as the argument.
ALLOWED = {
    "http2/5.1.1: Sends stream identifier that is numerically smaller than previous",
}
CASES_MIN = 140


def failures(program, host, port, report):
    subprocess.run(
        [program, "-S", "-h", host, "-p", str(port), "-o", "5", "-j", report], stdout=subprocess.DEVNULL, timeout=900
    )
    cases = list(xml.parse(report).iter("testcase"))
    assert len(cases) >= CASES_MIN, f"h2spec ran only {len(cases)} cases"
    # A skipped case would prove nothing, so it counts as a failure.
    return len(cases), {
        f"{c.get('package')}: {c.get('classname')}": " ".join("".join(c.itertext()).split())
        for c in cases
        if len(c) > 0
    }


def main():
    try:
        program = counterparts.go("h2spec", "github.com/summerwind/h2spec/cmd/h2spec")
    except counterparts.Missing as why:
        print("h2spec: SKIPPED,", why)
        return 77
    mesh = gossamer.Mesh()
    try:
        if len(sys.argv) > 1:
            host, port = "127.0.0.1", int(sys.argv[1])
        else:
            app = mesh.app("a response of more than five bytes")
            node = mesh.node()
            host, port = node.outbound
            # h2spec sends the address that it connects to as :authority.
            mesh.apply(
                node,
                gossamer.manifest(
                    "ServiceEntry",
                    "h2spec",
                    {
                        "hosts": ["h2spec.test"],
                        "addresses": [host],
                        "resolution": "STATIC",
                        "ports": [{"number": port, "name": "http", "protocol": "HTTP", "targetPort": app.port}],
                        "endpoints": [{"address": app.host}],
                    },
                ),
            )
        count, failed = failures(program, host, port, mesh.folder / "report.xml")
        assert len(sys.argv) > 1 or app.requests, "no request has reached the application"
    finally:
        mesh.close()
    for name, why in failed.items():
        print("allowed" if name in ALLOWED else "FAILED ", name, "-", why)
    print(f"h2spec: {count - len(failed)} of {count} cases passed")
    return int(any(name not in ALLOWED for name in failed))


if __name__ == "__main__":
    sys.exit(main())
