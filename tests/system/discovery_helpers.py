# SPDX-License-Identifier: Apache-2.0
"""What the tests of discovery through Consul and Kubernetes share. As a program, it replays recordings:

    discovery_helpers.py PORT [CERTIFICATE KEY]

For each request it reads replies.json, a list of rules. The first rule that matches answers: "match" is part of the
request line, "token" the bearer token, and "times" how often the rule applies. The reply is a "recording", or "status",
"body" and "headers".
"""
import collections
import http.server
import json
import ssl
import sys
from pathlib import Path

RECORDINGS = Path(__file__).resolve().parent / "recordings"
CONSUL = "http://127.0.0.1:8500"
KUBERNETES = "https://127.0.0.1:6443"
SLICES = ("/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices"
          "?labelSelector=kubernetes.io%2Fservice-name%3Dweft&limit=8")


def start_member(host, number, sources, *options, **keywords):
    """With a runtime directory of its own, it can reach the others only at their addresses."""
    host.run("ip", "address", "add", f"10.77.0.{number}/32", "dev", "lo")
    return host.weftd("--name", f"m{number}", "--security", "none", "--listen", f"udp:10.77.0.{number}:7000",
                      "--runtime-dir", host.directory / f"run{number}", "--discovery", sources, *options, **keywords)


def make_certificate(host, account):
    account.mkdir()
    host.run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj",
             "/CN=server", "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", "server.key",
             "-out", account / "ca.crt")


class Replay(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    uses = collections.Counter()

    def find_reply(self):
        token = self.headers.get("Authorization", "").removeprefix("Bearer ")
        for rule in json.loads(Path("replies.json").read_text()):
            key = json.dumps(rule)
            if (rule.get("match", "") in self.requestline and rule.get("token", token) == token
                    and self.uses[key] < rule.get("times", sys.maxsize)):
                self.uses[key] += 1
                recording = rule.get("recording")
                return json.loads((RECORDINGS / f"{recording}.json").read_text()) if recording else rule
        return {"status": 501, "body": "no rule matches"}

    def do_GET(self):
        sent = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        reply = self.find_reply()
        body = (reply["body"] if isinstance(reply["body"], str) else json.dumps(reply["body"])).encode()
        print(self.command, self.path, reply["status"], sent, flush=True)
        self.send_response(reply["status"])
        for name, value in {"Content-Length": len(body), **reply.get("headers", {})}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_PUT = do_GET


if __name__ == "__main__":
    server = http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Replay)
    if sys.argv[2:]:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(*sys.argv[2:])
        server.socket = context.wrap_socket(server.socket, server_side=True)
    print("listening", flush=True)
    server.serve_forever()
