# SPDX-License-Identifier: Apache-2.0
"""The exporter against each kind of OTLP/HTTP response, and OpenTelemetry's variables."""
import json

import pytest

import collector
from discovery_helpers import make_certificate
from harness import eventually
from tracing_helpers import ALL, spans_of

BASE = f"http://127.0.0.1:{collector.PORT}"
OTLP = "OTEL_EXPORTER_OTLP_"
ENV = {"OTEL_TRACES_SAMPLER": "always_on", f"{OTLP}ENDPOINT": BASE, "SPANS_LOG": "1"}


@pytest.fixture
def export(host, program):
    return lambda env={}, count=1: host.run(program("spans"), "flush", count, "work", env={**ENV, **env}, check=False)


def partial(rejected, message):
    return [200, {"partialSuccess": {"rejectedSpans": rejected, "errorMessage": message}}, {}]


def test_final_responses_are_reported_and_not_retried(host, export):
    cases = [
        (partial("1", "over\x1b quota"), 1, "over? quota"), (partial(99, "too old\0"), 1, "too old"),
        (partial("0", "deprecated"), 0, "warns: deprecated"), ([204, "", {}], 0, ""),
        ([200, {"partialSuccess": {}, "later": 1}, {}], 0, ""), ([200, "<html>Log in", {}], 1, "not OTLP"),
        ([400, {"message": "bad span"}, {}], 1, "400: bad span"), (413, 1, "413"),
        ([500, "x" * 100_000, {"Retry-After": "1"}], 1, "500"),
        ([307, "", {"Location": f"http://localhost:{collector.PORT}/"}], 1, "another server")]
    collector.start(host, *[case[0] for case in cases])
    for number, (_, lost, text) in enumerate(cases, 1):
        done = export()
        assert done.returncode == bool(lost) and (text in done.stderr if text else not done.stderr)
        assert not lost or f"{lost} spans or errors have not reached" in done.stderr
        assert len(collector.requests(host)) == number


def test_only_the_rejected_spans_count_as_dropped(host, export):
    collector.start(host, partial("1", "too old"))
    assert export(count=300).stderr.count(f": {len(collector.requests(host))} spans or errors have not") == 1


@pytest.mark.parametrize("responses", [[-1, 503], pytest.param([429, 502, 504], marks=pytest.mark.full)])
def test_transient_failures_are_retried_and_redirects_followed(host, export, responses):
    server = collector.start(host, *responses, [308, "", {"Location": "/moved"}], 200)
    assert export().returncode == 0 and len(spans_of(server.stdout)) == 1
    assert collector.requests(host)[-1]["path"] == "/moved"


@pytest.mark.full
def test_a_flush_does_not_cut_retry_after_short(host, export):
    collector.start(host, [429, {}, {"Retry-After": "2"}], 200)
    assert export().returncode == 0
    first, second = collector.requests(host)
    assert second["time"] >= first["time"] + 2


@pytest.mark.virtual
def test_retry_after_pauses_the_export_for_at_most_five_minutes(host, program):
    server = collector.start(host, [429, {}, {"Retry-After": "86400"}], 200)
    process = host.start(program("spans"), "flush", 1, "work", env={**ENV, "OTEL_BSP_EXPORT_TIMEOUT": "600000"})
    assert process.popen.wait(310) == 0 and len(spans_of(server.stdout)) == 1
    first, second = collector.requests(host)
    assert second["time"] >= first["time"] + 300


def test_the_variables_choose_the_endpoint(host, export):
    collector.start(host, 200)
    for env in ({f"{OTLP}ENDPOINT": f"{BASE}/base/"}, {f"{OTLP}TRACES_ENDPOINT": BASE},
                {"WEFT_TRACE_ENDPOINT": f"{BASE}/own", f"{OTLP}PROTOCOL": "grpc"},
                {f"{OTLP}ENDPOINT": "", "OTEL_TRACES_EXPORTER": "otlp"},
                # These send nothing.
                {"OTEL_SDK_DISABLED": "TRUE"}, {"OTEL_TRACES_EXPORTER": "none", "WEFT_TRACE_FILE": "spans"},
                {"OTEL_TRACES_SAMPLER": "parentbased_traceidratio", "OTEL_TRACES_SAMPLER_ARG": "0"}):
        assert export(env).returncode == 0
    done = export({f"{OTLP}PROTOCOL": "grpc"})
    assert "ended" in done.stdout and "gRPC is not supported" in done.stderr
    assert [request["path"] for request in collector.requests(host)] == ["/base/v1/traces", "/", "/own", "/v1/traces"]


def test_settings_for_another_sdk_do_not_affect_wefts_endpoint(host, export):
    collector.start(host, 200)
    env = {"WEFT_TRACE_ENDPOINT": f"{BASE}/own", f"{OTLP}HEADERS": "key=secret,empty=,content-type=text/plain",
           f"{OTLP}COMPRESSION": "gzip", "OTEL_SDK_DISABLED": "true", "OTEL_TRACES_SAMPLER": "traceidratio",
           "OTEL_TRACES_SAMPLER_ARG": "1."}
    for endpoint in (BASE, f"{BASE}0"):
        assert not export({**env, f"{OTLP}ENDPOINT": endpoint}).stderr
    same, other = collector.requests(host)
    assert (same["key"], same["empty"]) == ("secret", "") and "content-type" not in same
    assert not {"key", "Content-Encoding"} & set(other)


def test_only_parent_based_samplers_follow_the_parent(export, scratch):
    for sampler, digit, flag, count in (("always_on", "f", 0, 1), ("parentbased_always_on", 1, 0, 0),
                                        ("always_off", 1, 1, 0), ("parentbased_always_off", 1, 1, 1),
                                        ("traceidratio", 7, 0, 1), ("traceidratio", 8, 1, 0)):
        (scratch / "spans").write_text("")
        export({"OTEL_TRACES_SAMPLER": sampler, "OTEL_TRACES_SAMPLER_ARG": ".5", "OTEL_TRACES_EXPORTER": "none",
                "WEFT_TRACE_FILE": "spans", "TRACEPARENT": f"00-{str(digit) * 32}-{'2' * 16}-0{flag}"})
        assert len(spans_of((scratch / "spans").read_text())) == count, sampler


def test_a_long_response_is_read_up_to_a_limit(host, export):
    collector.start(host, partial("0", "x" * 100_000), partial("0", "x" * (4 << 20)))
    assert export().returncode == 0
    assert "the response is too long" in export().stderr and len(collector.requests(host)) == 2


def test_a_queued_span_keeps_its_tracestate(host, export):
    server = collector.start(host, 200)
    export({"TRACEPARENT": f"00-{'1' * 32}-{'2' * 16}-01", "TRACESTATE": "a=1", "OTEL_BSP_SCHEDULE_DELAY": "3600000"})
    assert [span.get("traceState") for span in spans_of(server.stdout)] == ["a=1"]


def test_headers_and_resource_over_mutual_tls(host, export, scratch):
    make_certificate(host, scratch / "tls")
    server = collector.start(host, 200)
    env = {f"{OTLP}ENDPOINT": BASE.replace("http", "https"), f"{OTLP}CLIENT_CERTIFICATE": "tls/ca.crt",
           f"{OTLP}CLIENT_KEY": "server.key", f"{OTLP}HEADERS": "general=1",
           f"{OTLP}TRACES_HEADERS": "Authorization = Basic%20secret==, two=secret%0D%0Alines: 1",
           "OTEL_SERVICE_NAME": "shop", "OTEL_RESOURCE_ATTRIBUTES": "service.name=other,zone=a%2Cb"}
    assert "certificate" in export(env).stderr and not server.stdout
    done = export({**env, f"{OTLP}CERTIFICATE": "tls/ca.crt"})
    assert done.returncode == 0 and "malformed OTLP headers" in done.stderr and "secret" not in done.stderr
    request, = collector.requests(host)
    assert request["Authorization"] == "Basic secret=="
    assert not {"general", "two", "lines"} & set(request)
    attributes = json.loads(server.stdout.splitlines()[0])["resourceSpans"][0]["resource"]["attributes"]
    resource = {each["key"]: each["value"].get("stringValue") for each in attributes}
    assert (resource["service.name"], resource["zone"]) == ("shop", "a,b")


@pytest.mark.parametrize("compression, encoding", [("gzip", "gzip"), ("none", None), ("zstd", None)])
def test_compression(host, export, compression, encoding):
    server = collector.start(host, 200)
    done = export({f"{OTLP}COMPRESSION": compression}, 600)
    assert done.returncode == 0 and len(spans_of(server.stdout)) == 600
    assert ("uncompressed" in done.stderr) == (compression == "zstd")
    assert {request.get("Content-Encoding") for request in collector.requests(host)} == {encoding}


def test_the_variables_size_the_queue_and_the_batches(host, export):
    server = collector.start(host, 200)
    done = export({"OTEL_BSP_MAX_QUEUE_SIZE": "5001", "OTEL_BSP_MAX_EXPORT_BATCH_SIZE": "2000",
                   "OTEL_BSP_SCHEDULE_DELAY": "3600000", "OTEL_BSP_EXPORT_TIMEOUT": "soon"}, 5001)
    assert done.returncode == 0 and "OTEL_BSP_EXPORT_TIMEOUT is ignored" in done.stderr
    assert [len(spans_of(line)) for line in server.stdout.splitlines()] == [2000, 2000, 1001]


@pytest.mark.parametrize("response", [0, [503, {}, {"Retry-After": "300"}]])
def test_the_export_timeout_ends_a_request_and_its_retries(host, export, response):
    collector.start(host, response)
    done = export({"OTEL_BSP_EXPORT_TIMEOUT": "200", f"{OTLP}TIMEOUT": "0"})
    assert "1 spans or errors have not reached the collector" in done.stderr


def test_a_full_queue_shows_in_the_log_the_metrics_and_the_problems(host, program):
    collector.start(host, [503, {}, {"Retry-After": "Fri, 31 Dec 2100 23:59:59 GMT"}])
    process = host.start(program("spans"), "flush", 5000, "many", env=ENV)
    process.expect("its queue was full")
    eventually(lambda: "collector queue" in host.run("weft", "stats", "problem").stdout)
    assert "collector" in host.run("weft", "stats", "trace_dropped").stdout


def test_a_program_without_a_log_says_at_exit_what_was_lost(host, program):
    collector.start(host, 0)
    env = {**ALL, f"{OTLP}ENDPOINT": BASE, f"{OTLP}TIMEOUT": "20"}
    assert "weft: at exit: " in host.run(program("spans"), "exit", 5, "work", env=env).stderr


def test_a_program_with_large_thread_local_storage_exports(host, program, scratch):
    server = collector.start(host, 200)
    spans = program("spans", f"-DTLS_BYTES={9 << 20}")
    host.run(spans, "flush", 5, "work", env={**ENV, "WEFT_TRACE_FILE": "spans"})
    assert len(spans_of(server.stdout)) == len(spans_of((scratch / "spans").read_text())) == 5
    # A DNS query runs on a thread of libcurl's.
    (scratch / "resolver").write_text("nameserver 127.0.0.1\n")
    done = host.run("unshare", "--mount", "sh", "-c", 'mount --bind resolver /etc/resolv.conf && exec "$0" flush 1 x',
                    spans, env={**ENV, f"{OTLP}ENDPOINT": "http://collector.test"}, check=False)
    assert done.returncode == 1 and "resolve" in done.stderr and "collector.test" in done.stderr
