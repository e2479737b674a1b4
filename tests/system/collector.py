# SPDX-License-Identifier: Apache-2.0
"""An OTLP/HTTP collector on this host's loopback: collector.py STATUS...

It prints each request that it accepts as a line. It answers with the statuses in turn and then repeats the last;
with 0 it never answers.
"""
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

PORT = 4318
URL = f"http://127.0.0.1:{PORT}/v1/traces"


class Handler(BaseHTTPRequestHandler):
    statuses = []

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        status = self.statuses.pop(0) if len(self.statuses) > 1 else self.statuses[0]
        if not status:
            threading.Event().wait()
        if (self.path, self.headers["Content-Type"]) != ("/v1/traces", "application/json"):
            status = 400
        if status == 200:
            print(body, flush=True)
        self.send_response(status)
        self.end_headers()
        self.wfile.write(b"{}")


def start(host, *statuses):
    collector = host.start(sys.executable, __file__, *statuses)
    collector.expect("listening")
    return collector


if __name__ == "__main__":
    Handler.statuses = [int(status) for status in sys.argv[1:]]
    with HTTPServer(("127.0.0.1", PORT), Handler) as server:
        print("listening", file=sys.stderr, flush=True)
        server.serve_forever()
