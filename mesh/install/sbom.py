#!/usr/bin/python3
"""sbom.py FILE VERSION <LIBRARIES >FILE.cdx.json

Writes the software bill of materials of a release's file, in CycloneDX 1.5. Each line of the input has the name and the
version of a Debian source package whose code is inside the file.

A scanner cannot see a library that is linked statically, such as the OpenSSL of the portable binary. Debian also mends
libraries without raising their upstream versions. So each one is named by its package URL together with this machine's
Debian release, with which a scanner can look it up in Debian's security tracker. The same input gives the same bytes.
"""

import hashlib
import json
import pathlib
import platform
import sys
import urllib.parse
import uuid


def library(name, version, system):
    purl = f"pkg:deb/{system['name']}/{name}@{urllib.parse.quote(version)}?arch=source&distro={system['name']}-{system['version']}"
    return {"type": "library", "bom-ref": purl, "name": name, "version": version, "purl": purl}


def document(file, version, lines):
    release, digest = platform.freedesktop_os_release(), hashlib.sha256(file.read_bytes()).hexdigest()
    system = {"type": "operating-system", "bom-ref": "system", "name": release["ID"], "version": release["VERSION_ID"]}
    libraries = [library(*line.split(), system) for line in sorted(set(lines))]
    result = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "serialNumber": uuid.uuid5(uuid.NAMESPACE_OID, digest).urn,
        "version": 1,
        "metadata": {
            "component": {
                "type": "application",
                "bom-ref": "file",
                "name": file.name,
                "version": version,
                "licenses": [{"license": {"id": "Apache-2.0"}}],
                "hashes": [{"alg": "SHA-256", "content": digest}],
            }
        },
        "components": [],
    }
    if libraries:
        result["components"] = [system, *libraries]
        result["dependencies"] = [
            {"ref": "file", "dependsOn": ["system"]},
            {"ref": "system", "dependsOn": [each["bom-ref"] for each in libraries]},
        ]
    return result


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    print(json.dumps(document(pathlib.Path(sys.argv[1]), sys.argv[2], sys.stdin.read().splitlines()), indent=2))
