#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Runs COMMAND... HOSTS whenever the number of hosts that a scaling rule needs changes (docs/observe/adaptive.md).

    weft events tail weft.adaptive.scale --json --cursor hosts.cursor | scale_hosts.py shop/web /opt/site/resize-pool
"""
import json
import subprocess
import sys

if len(sys.argv) < 3:
    sys.exit("usage: scale_hosts.py SERVICE/PROCESS COMMAND...")
for line in sys.stdin:
    event = json.loads(line)
    if event.get("source") != "weftd:" or event["correlation"] != sys.argv[1]:
        continue
    decision = json.loads(event["data"])
    if (decision["action"], decision["outcome"]) == ("hosts", "applied"):
        hosts = int(decision["evidence"][0]["value"])
        subprocess.run([*sys.argv[2:], str(hosts)], stdin=subprocess.DEVNULL, check=True)
