# SPDX-License-Identifier: Apache-2.0
"""`weft service` for the tests of supervision."""
import json

from harness import eventually

WAIT = ("--timeout", "60s")
NOBODY = 65534
SLEEP = ["/bin/sleep", "600"]


def service(host, *arguments, **options):
    return host.run("weft", "service", *arguments, *WAIT, **options)


def apply(host, *children, **group):
    service(host, "apply", "-", input=json.dumps({"name": "s", "children": children, **group}))


def shell(name, script, **keys):
    return {"name": name, "command": ["/bin/sh", "-c", script], **keys}


def instances(host):
    rows = map(json.loads, service(host, "ls", "--json").stdout.splitlines())
    return {f"{row['process']}.{row['instance']}": row for row in rows}


def running(host, count, condition=lambda rows: True):
    rows = {}

    def check():
        rows.clear()
        rows.update(instances(host))
        return [row["state"] for row in rows.values()] == ["running"] * count and condition(rows) and rows
    return eventually(check, (f"{count} instances run", rows))


def supervise(host, grace="60s", prefix=(), **settings):
    path = host.directory / f"{host.name}.yaml"
    path.write_text(json.dumps({"user": NOBODY, "grace": grace, **settings}))
    host.supervisor = host.start(*prefix, "weft", "service", "supervise", path, *WAIT)
    host.supervisor.expect("supervisor.ready")
