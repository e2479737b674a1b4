%% SPDX-License-Identifier: Apache-2.0
%% Starts Erlang nodes that are controlled through their standard input.
-module(weft_test_nodes).

-export([start/2, run/2, kill/1, until/1]).

start(Node, Env) ->
    [Name, Host] = string:split(atom_to_list(Node), "@"),
    Args = ["-proto_dist", "weft", "-no_epmd", "-setcookie", "test", "-kernel", "logger_level", "error",
            "-pa", filename:dirname(code:which(?MODULE))],
    {ok, Peer, Node} = peer:start_link(#{name => Name, host => Host, longnames => lists:member($., Host), args => Args,
                                         env => Env, connection => standard_io, wait_boot => 120000}),
    Peer.

run(Peer, Fun) -> peer:call(Peer, erlang, apply, [Fun, []], infinity).

kill(Peer) ->
    unlink(Peer),
    os:cmd("kill -KILL " ++ run(Peer, fun os:getpid/0)).

until(Condition) ->
    Condition() orelse begin timer:sleep(5), until(Condition) end.
