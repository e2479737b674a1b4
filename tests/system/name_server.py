# SPDX-License-Identifier: Apache-2.0
"""Usage: name_server.py ZONE. Name servers with the faults that a real one cannot be told to have.

127.0.0.1 and ::1 answer from ZONE, a JSON map of names to lists of "IP" or "PORT TARGET", read for each query.
Names under .servfail get SERVFAIL, and UDP answers over 512 bytes are truncated.
127.0.0.2 prints each name and never answers.
"""
import ipaddress
import json
import select
import socket
import struct
import sys
from pathlib import Path

A, AAAA, SRV = 1, 28, 33
SERVFAIL, NXDOMAIN, TRUNCATED = 2, 3, 0x200


def encode(record):
    if " " not in record:
        address = ipaddress.ip_address(record)
        return A if address.version == 4 else AAAA, address.packed
    port, target = record.split()
    labels = b"".join(bytes([len(label)]) + label.encode() for label in target.split("."))
    return SRV, struct.pack(">3H", 0, 0, int(port)) + labels + b"\0"


def read_question(query):
    at, labels = 12, []
    while query[at]:
        labels.append(query[at + 1:at + 1 + query[at]].decode())
        at += 1 + query[at]
    return ".".join(labels), query[at + 2], query[12:at + 5]


def answer(query, limit):
    name, wanted, question = read_question(query)
    zone = json.loads(Path(sys.argv[1]).read_text())
    flags = SERVFAIL if name.endswith(".servfail") else 0 if name in zone else NXDOMAIN
    records = [b"\xc0\x0c" + struct.pack(">HHIH", kind, 1, 1, len(data)) + data
               for kind, data in map(encode, zone.get(name, [])) if kind == wanted]
    if 12 + len(question) + sum(map(len, records)) > limit:
        flags, records = TRUNCATED, []
    return query[:2] + struct.pack(">5H", 0x8180 | flags, 1, len(records), 0, 0) + question + b"".join(records)


def bound(family, address):
    made = socket.socket(family, socket.SOCK_DGRAM)
    made.bind((address, 53))
    return made


def main():
    mute, tcp = bound(socket.AF_INET, "127.0.0.2"), socket.create_server(("127.0.0.1", 53))
    sockets = [mute, tcp, bound(socket.AF_INET, "127.0.0.1"), bound(socket.AF_INET6, "::1")]
    print("ready", flush=True)
    while True:
        for ready in select.select(sockets, [], [])[0]:
            if ready is mute:
                print(read_question(mute.recv(512))[0], flush=True)
            elif ready is tcp:
                with tcp.accept()[0] as client, client.makefile("rb") as stream:
                    while size := stream.read(2):
                        reply = answer(stream.read(int.from_bytes(size, "big")), 65535)
                        client.sendall(struct.pack(">H", len(reply)) + reply)
            else:
                query, client = ready.recvfrom(512)
                ready.sendto(answer(query, 512), client)


if __name__ == "__main__":
    main()
