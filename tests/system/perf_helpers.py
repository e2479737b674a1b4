# SPDX-License-Identifier: Apache-2.0
"""Brief runs of `weft perf`."""
import json
import re

from harness import eventually

BRIEF = ("--cores", "none", "--duration", "20ms")
PATIENT = {"WEFT_PEER_TIMEOUT": "30s", "WEFT_CONNECT_TIMEOUT": "30s"}
PLAIN = ("--security", "none")


def perf(host, *options, **keywords):
    return host.run("weft", "perf", *BRIEF, *options, **{"env": PATIENT, **keywords})


def measure(host, *options):
    return json.loads(perf(host, "--json", *options).stdout)


def serve(host, *options, port=7000, env=PATIENT):
    listen = f"udp:{host.address or '127.0.0.1'}:{port}"
    server = host.start("weft", "perf", "serve", "--cores", "none", "--listen", listen, *options, env=env)
    server.expect("serving on")
    server.to = ("--to", eventually(lambda: re.search(r"serving on (\S+)\n", server.stderr))[1])
    return server
