# SPDX-License-Identifier: Apache-2.0
"""Parses exported spans with the messages of opentelemetry-proto, which refuse unknown fields and wrong types."""
import base64
import importlib
import json
import os

import pytest

import collector
from tracing_helpers import ALL, NASTY, TIERS


def parse(line):
    """OTLP differs from proto3's JSON mapping in writing ids in hex."""
    def ids_to_base64(fields):
        return {key: base64.b64encode(bytes.fromhex(value)).decode() if key.endswith("Id") else value
                for key, value in fields.items()}
    service = importlib.import_module("opentelemetry.proto.collector.trace.v1.trace_service_pb2")
    return importlib.import_module("google.protobuf.json_format").ParseDict(
        json.loads(line, object_hook=ids_to_base64), service.ExportTraceServiceRequest())


def test_spans_of_every_kind_match_the_definition(host, program, scratch, monkeypatch):
    monkeypatch.syspath_prepend(os.environ["OTLP_MODULES"])
    server = collector.start(host, 200)
    host.weftd("--founders", 1)
    host.await_cluster()
    host.env.update(ALL, WEFT_TRACE_FILE="spans", WEFT_TRACE_ENDPOINT=collector.URL)
    stock, subscriber = host.start(TIERS, "serve", "stock"), host.start(program("spans"), "sub", "news")
    host.run(TIERS, "order", "stock", "apple")
    host.run(TIERS, "order", "stock", NASTY, check=False)
    host.run(program("spans"), "pub", "news")
    assert stock.stop() == 0 and subscriber.wait() == 0

    for text in server.stdout, (scratch / "spans").read_text():
        spans = [span for line in text.splitlines() for resource in parse(line).resource_spans
                 for scope in resource.scope_spans for span in scope.spans]
        ids = {span.span_id for span in spans}
        assert all(len(span.trace_id) == 16 and span.parent_span_id in {b"", *ids} for span in spans)
        assert all(len(span.span_id) == 8 and span.end_time_unix_nano >= span.start_time_unix_nano for span in spans)
        assert {(span.name, span.SpanKind.Name(span.kind)) for span in spans} == {
            ("order", "SPAN_KIND_INTERNAL"), ("request who", "SPAN_KIND_CLIENT"), ("serve who", "SPAN_KIND_SERVER"),
            ("publish news", "SPAN_KIND_PRODUCER"), ("receive news", "SPAN_KIND_CONSUMER")}
        assert sum(span.status.code == span.status.STATUS_CODE_ERROR for span in spans) == 3
    with pytest.raises(Exception, match="no field named"):
        parse(server.stdout.splitlines()[0].replace('"kind"', '"sort"'))
