# SPDX-License-Identifier: Apache-2.0
"""Each binding meets the same failures, in the order of FAILURES, and prints the code and the sentence of each."""
import shutil
import sys
from pathlib import Path

import pytest

from harness import BUILD, SOURCE, compile_c, compile_cxx

pytestmark = pytest.mark.ci
HERE = Path(__file__).parent
ENV = {"PYTHONPATH": str(BUILD / "apps/bindings/python"), "ERL_LIBS": str(BUILD / "apps/bindings/erlang"),
       "ERL_FLAGS": "+sbwt none +sbwtdcpu none +sbwtdio none", "LC_ALL": "C.UTF-8"}
FAILURES = [("einval", "a b"),  # a publisher's topic
            ("einval", "5000"),  # a publisher's history
            ("einval", "depth 5000"),  # a subscriber's depth
            ("einval", "cursor"),  # a replay's cursor
            ("etimedout", '"stalled": a subscriber has not taken all messages'),
            ("eunreachable", '"flush"'),  # a required subscriber leaves before a flush,
            ("eunreachable", '"close"'),  # before the publisher closes,
            ("eunreachable", "topics: ")]  # and while the node closes
SUBSCRIBERS = """
import weft
node = weft.Node()
stalled, *others = [node.subscribe(topic, manual_ack=True, required=True)
                    for topic in ("stalled", "flush", "close", "stop")]
done = node.subscribe("done", policy="latest")
others[0].receive()
stalled.receive()
stalled.ack()
others[0].close()
others[1].receive()
others[1].close()
others[2].receive()
done.receive()
"""
NEEDS_ERLANG = pytest.mark.skipif(not (BUILD / "apps/bindings/erlang/weft").exists(), reason="built without Erlang")
NEEDS_ELIXIR = pytest.mark.skipif(not shutil.which("elixir"), reason="Elixir is not installed")


def failures_of(host, *command):
    subscribers = host.start(sys.executable, "-c", SUBSCRIBERS, env=ENV)
    lines = host.run(*command, env=ENV).stdout.splitlines()
    assert subscribers.wait() == 0
    return [(code.lower().removeprefix("weft_"), text) for code, text in (line.split(" ", 1) for line in lines)]


@pytest.mark.parametrize("language", ["python", "c++", pytest.param("erlang", marks=NEEDS_ERLANG),
                                      pytest.param("elixir", marks=[NEEDS_ERLANG, NEEDS_ELIXIR])])
def test_a_binding_reports_what_c_reports(host, scratch, language):
    in_c = failures_of(host, compile_c(HERE / "failures.c", scratch / "c"))
    assert [code for code, _ in in_c] == [code for code, _ in FAILURES]
    assert all(part in text for (_, text), (_, part) in zip(in_c, FAILURES)), in_c
    command = {"python": lambda: (sys.executable, HERE / "failures.py"),
               "c++": lambda: (compile_cxx(HERE.relative_to(SOURCE) / "failures.cpp", scratch / "cxx"),),
               "erlang": lambda: ("escript", HERE / "failures.escript"),
               "elixir": lambda: ("elixir", HERE / "failures.exs")}[language]()
    found = failures_of(host, *command)
    assert [code for code, _ in found] == [code for code, _ in in_c]
    assert all(text.endswith(expected) for (_, text), (_, expected) in zip(found, in_c)), found


@NEEDS_ERLANG
def test_erlang_replays_a_recording_and_resumes_at_its_cursor(host):
    host.start("weft", "topics", "record", "orders", "--dir", "log")
    host.run("weft", "pub", "--wait", "1", "orders", input="1\n2\n3\n")
    script = """
        Take = fun(Options) ->
                   {ok, Replay} = weft:replay("orders", Options#{active => 1}),
                   receive {weft_topic, Replay, _, Data} -> io:put_chars(Data) end,
                   {ok, Cursor} = weft:cursor(Replay),
                   Cursor
               end,
        Take(#{cursor => Take(#{})}), Take(#{since => last}), ok = weft:stop(), halt()."""
    assert host.run("erl", "-noshell", "-eval", script, env=ENV).stdout == "123"


@pytest.mark.parametrize("command", [
    (sys.executable, "-c", """if True:
        import weft
        for message in weft.Node().replay("orders", recording="shop", until_caught_up=True):
            print(message.data.decode(), end="")"""),
    pytest.param(("erl", "-noshell", "-eval", """
        {ok, Replay} = weft:replay("orders", #{recording => "shop", until_caught_up => true}),
        Next = fun Next() ->
                   receive
                       {weft_topic, Replay, _, Data} -> io:put_chars(Data), Next();
                       {weft_error, Replay, {eclosed, _}} -> halt()
                   end
               end,
        Next()."""), marks=NEEDS_ERLANG)], ids=["python", "erlang"])
def test_a_replay_of_a_named_recording_ends_with_the_log(cluster, command):
    host, = cluster.up(1)
    host.start("weft", "topics", "record", "orders", "--dir", "log", "--name", "shop")
    host.run("weft", "pub", "--wait", "1", "orders", input="1\n2\n3\n")
    assert host.run(*command, env=ENV).stdout == "123"


@pytest.mark.parametrize("command", [
    (sys.executable, "-c", """if True:
        import weft
        publisher = weft.Node().publisher("orders", block_limit=0.3, producer="shop", first_sequence=1)
        publisher.publish(b"1")
        try:
            publisher.close()
        except weft.Error as loss:
            print(loss)"""),
    pytest.param(("erl", "-noshell", "-eval", """
        {ok, Publisher} = weft:open_publisher("orders", #{block_limit => 300}),
        ok = weft:publish(Publisher, "1"),
        {error, {eunreachable, Text}} = weft:close(Publisher),
        io:put_chars(Text),
        halt()."""), marks=NEEDS_ERLANG)], ids=["python", "erlang"])
def test_closing_a_publisher_fails_without_its_copies(cluster, command):
    host, = cluster.up(1)
    host.run("weft", "topics", "recordings", "set", "shop", "orders")
    assert "too few recorders" in host.run(*command, env=ENV).stdout


def test_an_interrupted_close_still_closes_the_publisher(cluster):
    host, = cluster.up(1)
    host.run("weft", "topics", "recordings", "set", "shop", "orders")
    assert host.run(sys.executable, "-c", """if True:
        import os, signal, weft
        publisher = weft.Node().publisher("orders")
        publisher.publish(b"1")
        signal.signal(signal.SIGALRM, signal.default_int_handler)
        try:
            signal.alarm(1)
            publisher.close()
        except KeyboardInterrupt:
            try:
                publisher.publish(b"2")
            except weft.ClosedError:
                print("closed", flush=True)
        os._exit(0)  # closing the node would wait for the recorders""", env=ENV).stdout == "closed\n"
