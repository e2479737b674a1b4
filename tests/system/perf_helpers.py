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


def limit(host, mbits_by_peer, queue_packets=1000):
    """Limits what the host sends to each peer. Its packets leave one by one, so that counters see every header."""
    host.run("ip", "link", "set", "eth0", "gso_max_segs", 1)
    lines = ["qdisc add dev eth0 root handle 1: htb"]
    for number, (peer, mbits) in enumerate(mbits_by_peer.items(), 1):
        lines += [f"class add dev eth0 parent 1: classid 1:{number} htb rate {mbits}mbit burst 16k cburst 16k",
                  f"qdisc add dev eth0 parent 1:{number} pfifo limit {queue_packets}",
                  f"filter add dev eth0 parent 1: protocol ip u32 match ip dst {peer.address} flowid 1:{number}"]
    host.run("tc", "-batch", "-", input="\n".join(lines) + "\n")


def lose(sender, receiver, percent):
    receiver.run("nft", "-f", "-", input="table inet loss { chain c { type filter hook input priority 0; "
                 f"ip saddr {sender.address} numgen inc mod {100 // percent} == 0 drop; }}; }}")
