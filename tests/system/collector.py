# SPDX-License-Identifier: Apache-2.0
"""An OTLP/HTTP collector on this host's loopback, which answers as responses.json lists.

It prints each request that it accepts as a line, and logs all to requests.jsonl. It gives the responses in turn and
then repeats the last. Each is JSON: a status, or [status, body, headers]. With 0 it never answers, and with -1 it
disconnects. If tls/ca.crt exists, it speaks TLS and wants that certificate from clients too.
"""
import gzip
import json
import os
import ssl
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer

PORT = 4318
URL = f"http://127.0.0.1:{PORT}/v1/traces"


class Handler(BaseHTTPRequestHandler):
    script = []

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.headers["Content-Encoding"] == "gzip":
            body = gzip.decompress(body)
        response = self.script.pop(0) if len(self.script) > 1 else self.script[0]
        status, answer, headers = response if isinstance(response, list) else (response, {}, {})
        with open("requests.jsonl", "a") as log:
            print(json.dumps({"path": self.path, "time": time.monotonic(), **self.headers}), file=log)
        if not status:
            threading.Event().wait()
        if status < 0:
            return
        if self.headers["Content-Type"] != "application/json":
            status = 400
        if status == 200:
            print(body.decode(), flush=True)
        self.send_response(status)
        for header in headers.items():
            self.send_header(*header)
        payload = (answer if isinstance(answer, str) else json.dumps(answer)).encode()
        self.send_header("Content-Length", len(payload))  # TLS ends without close_notify, which looks like a cut
        self.end_headers()
        self.wfile.write(payload)


def start(host, *responses):
    (host.directory / "responses.json").write_text(json.dumps(responses))
    collector = host.start(sys.executable, __file__)
    collector.expect("listening")
    return collector


def requests(host):
    return [json.loads(line) for line in (host.directory / "requests.jsonl").read_text().splitlines()]


if __name__ == "__main__":
    with open("responses.json") as script:
        Handler.script = json.load(script)
    with HTTPServer(("127.0.0.1", PORT), Handler) as server:
        if os.path.exists("tls/ca.crt"):
            tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile="tls/ca.crt")
            tls.load_cert_chain("tls/ca.crt", "server.key")
            tls.verify_mode = ssl.CERT_REQUIRED
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        print("listening", file=sys.stderr, flush=True)
        server.serve_forever()
