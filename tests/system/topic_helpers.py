# SPDX-License-Identifier: Apache-2.0
"""`weft pub` and `weft sub` for the tests of topics."""
import json
import subprocess
import threading

from cluster import ask


def numbers(last, first=1):
    return "".join(f"{number}\n" for number in range(first, last + 1))


def subscribe(host, pattern, *options, **keywords):
    """Returns once it has subscribed. Each line of its output starts with the topic."""
    process = host.start("weft", "sub", "--verbose", *options, pattern, **keywords)
    process.expect("subscribed to")
    return process


def publish(host, topic, *options):
    """A publisher with send(first, last), and finish(first, last), which sends in the background and ends the input."""
    process = host.start("weft", "pub", *options, topic, stdin=subprocess.PIPE)

    def send(first, last):
        process.popen.stdin.write(numbers(last, first).encode())
        process.popen.stdin.flush()

    def send_and_close(first, last):
        send(first, last)
        process.popen.stdin.close()

    process.send = send
    process.finish = lambda *span: threading.Thread(target=send_and_close, args=span, daemon=True).start()
    return process


def account(subscriber):
    """Checks that `sub --json` got each number in order, or a report. Gives (received, missed) by publisher."""
    totals = {}
    for message in map(json.loads, subscriber.stdout.splitlines()):
        if not int(message["publisher"], 16):  # a replay's report about the log
            continue
        received, missed = totals.get(message["publisher"], (0, 0))
        assert message["sequence"] == received + missed + 1, message
        if "data" in message:
            assert message["data"] == str(message["sequence"])
        totals[message["publisher"]] = (received + ("data" in message), missed + (message.get("missed") or 0))
    return totals


def direct_bytes(host, direction):
    """Between hosts, by data worker."""
    series = ask(host, "stats", "--by", "worker,channel", f"weft_channel_{direction}_bytes_total").get("series", [])
    return {each["labels"]["worker"]: each["value"] for each in series
            if each["labels"]["channel"] == "weft.topic.hosts" and each["value"]}
