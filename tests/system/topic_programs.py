# SPDX-License-Identifier: Apache-2.0
"""Publishers and subscribers in Python that a test drives one statement at a time."""
import subprocess

from harness import BUILD

INTERPRETER = """
import sys, weft
def flush():
    try:
        publisher.flush()
    except weft.Error:
        print("failed")
with weft.Node() as node:
    for number, line in enumerate(sys.stdin):
        exec(line)
        print(f"done {number}.")
"""
OPEN = "required = node.subscribe('t', required=True)"
# This keeps the stream in the session, which can then report that the required subscription has ended.
OPEN_OTHER = "other = node.subscribe('t', policy='latest')"
TAKE = "required.receive()"
CLOSE = "required.close()"
OPEN_PUBLISHER = "publisher = node.publisher('t')"
PUBLISH = "publisher.publish(b'x')"


def program(host, *statements):
    """Its run() executes Python statements, and waits for each."""
    process = host.start("/usr/bin/python3", "-u", "-c", INTERPRETER, stdin=subprocess.PIPE,
                         env={"PYTHONPATH": str(BUILD / "apps/bindings/python")})

    def run(*lines):
        for line in lines:
            number = process.stdout.count("done ")
            process.popen.stdin.write(f"{line}\n".encode())
            process.popen.stdin.flush()
            process.expect(f"done {number}.")

    process.run = run
    process.run(*statements)
    return process


def flushes(publisher):
    publisher.run("flush()")
    return "failed" not in publisher.stdout
