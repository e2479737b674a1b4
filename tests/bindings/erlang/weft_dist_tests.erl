%% SPDX-License-Identifier: Apache-2.0
-module(weft_dist_tests).

-include_lib("eunit/include/eunit.hrl").
-import(weft_test_nodes, [start/2, run/2, kill/1, until/1]).

-define(CASE(Body), {??Body, {timeout, 120, ?_test(Body)}}).

one_host_test_() ->
    {setup, fun() -> {start(a@one, []), start(b@one, [])} end, fun({A, _}) -> peer:stop(A) end,
     fun({A, B}) ->
         [?CASE(run(A, fun() -> rpc_and_large_terms(b@one) end)),
          ?CASE(run(A, fun() -> order(b@one) end)),
          ?CASE(run(A, fun() -> global_and_pg(b@one) end)),
          ?CASE(run(A, fun() -> mnesia(b@one) end)),
          ?CASE(run(A, fun() -> channel(b@one) end)),
          ?CASE(run(A, fun() -> reconnect(b@one) end)),
          ?CASE(run(A, fun() -> back_pressure(b@one) end)),
          ?CASE(?assertEqual(pang, run(A, fun() -> net_adm:ping(nobody@one) end))),
          ?CASE(run(A, fun() -> wrong_cookie(b@one) end)),
          ?CASE(dynamic_name()),
          ?CASE(send_then_exit(A, a@one, c@one, [], fun send_and_stop/1)),
          ?CASE(send_then_exit(A, a@one, d@one, [], fun queue_and_halt/1)),
          ?CASE(ticks()),
          ?CASE(stop_with_stalled_peer()),
          ?CASE(killed_server(a@one)),
          ?CASE(kill_and_restart(A, B, b@one))]
     end}.

%% Separate runtime directories keep the nodes from finding each other through shared memory.
two_hosts_test_() ->
    Env = fun(Host) ->
              ok = filelib:ensure_path(Host),
              [{"WEFT_LISTEN", "udp:" ++ Host ++ ":7000"}, {"WEFT_RUNTIME_DIR", "/proc/self/cwd/" ++ Host},
               {"WEFT_PEER_TIMEOUT", "60s"}]
          end,
    {setup, fun() -> {start('a@127.0.0.2', Env("127.0.0.2")), start('b@127.0.0.3', Env("127.0.0.3"))} end,
     fun({A, _}) -> peer:stop(A) end,
     fun({A, B}) ->
         [?CASE(run(A, fun() -> Test('b@127.0.0.3') end))
          || Test <- [fun rpc_and_large_terms/1, fun order/1, fun channel/1, fun reconnect/1]]
         ++ [?CASE(wrong_key(Env("127.0.0.4"), 'a@127.0.0.2')),
             ?CASE(send_then_exit(A, 'a@127.0.0.2', 'd@127.0.0.5', Env("127.0.0.5"), fun queue_and_halt/1)),
             ?CASE(restart_before_timeout(B, 'b@127.0.0.3', Env("127.0.0.3"), 'a@127.0.0.2'))]
     end}.

rpc_and_large_terms(Node) ->
    ?assertEqual(Node, rpc:call(Node, erlang, node, [])),
    ?assertMatch({ok, {net_address, _, _, weft, weft}}, net_kernel:node_info(Node, address)),
    Large = binary:copy(rand:bytes(1001), 5000),
    ?assert([Large] =:= erpc:call(Node, lists, reverse, [[Large]])).

order(Node) ->
    Self = self(),
    spawn(Node, fun() -> [Self ! {n, N} || N <- lists:seq(1, 20000)] end),
    ?assert(lists:seq(1, 20000) =:= [receive {n, N} -> N end || _ <- lists:seq(1, 20000)]).

global_and_pg(Node) ->
    ok = global:sync(),
    Pid = spawn(Node, fun() -> {ok, _} = pg:start_link(), pg:join(group, self()), receive stop -> ok end end),
    yes = global:register_name(name, Pid),
    ?assertEqual(Pid, erpc:call(Node, global, whereis_name, [name])),
    {ok, _} = pg:start_link(),
    until(fun() -> pg:get_members(group) =:= [Pid] end),
    Monitor = monitor(process, Pid),
    global:send(name, stop),
    ?assertEqual(normal, receive {'DOWN', Monitor, _, _, Reason} -> Reason end).

mnesia(Node) ->
    {[ok, ok], []} = rpc:multicall(mnesia, start, []),
    {ok, [Node]} = mnesia:change_config(extra_db_nodes, [Node]),
    {atomic, ok} = mnesia:create_table(pair, [{ram_copies, [node(), Node]}]),
    {atomic, ok} = mnesia:sync_transaction(fun() -> mnesia:write({pair, key, value}) end),
    ?assertEqual([{pair, key, value}], erpc:call(Node, ets, lookup, [pair, key])),
    rpc:multicall(mnesia, stop, []).

channel(Node) ->
    Self = self(),
    spawn(Node, fun() ->
                    {ok, Channel} = weft:open_channel("side", #{priority => urgent}),
                    receive {weft, Channel, Peer, Data} -> Self ! {got, Peer, Data} end
                end),
    {ok, Channel} = weft:open_channel("side", #{priority => urgent}),
    {ok, Sender} = weft:open_sender(Channel, Node, #{}),
    ok = weft:send(Sender, "hello"),
    ?assertEqual({got, weft:peer_name(node()), <<"hello">>}, receive {got, _, _} = Got -> Got end).

%% More connections than a link has lanes: each must give its own back.
reconnect(Node) ->
    [begin
         true = erlang:disconnect_node(Node),
         until(fun() -> net_adm:ping(Node) =:= pong end)
     end || _ <- lists:seq(1, 70)].

back_pressure(Node) ->
    Receiver = spawn(Node, fun Discard() -> receive {done, From} -> From ! done; _ -> Discard() end end),
    Os = erpc:call(Node, os, getpid, []),
    Self = self(),
    Block = binary:copy(<<0>>, 1 bsl 16),
    os:cmd("kill -STOP " ++ Os),
    Sender = spawn(fun() -> [Receiver ! Block || _ <- lists:seq(1, 1000)], Receiver ! {done, Self} end),
    until(fun() -> process_info(Sender, status) =:= {status, suspended} end),
    timer:sleep(100),
    until(fun() -> process_info(Sender, status) =:= {status, suspended} end),
    os:cmd("kill -CONT " ++ Os),
    receive done -> ok end.

%% A node with a dynamic name does not listen. That is how `erl -remsh` connects.
dynamic_name() ->
    ?assertEqual("a@one", os:cmd("erl -noshell -proto_dist weft -no_epmd -sname undefined@one -setcookie test "
                                 "-eval 'net_kernel:connect_node(a@one), "
                                 "io:format(\"~w\", [rpc:call(a@one, erlang, node, [])]), halt().'")).

send_then_exit(Peer, Node, SenderNode, Env, Exit) ->
    Receiver = run(Peer, fun() -> spawn(fun() -> receive _ -> ok end end) end),
    Sender = start(SenderNode, Env),
    unlink(Sender),
    peer:cast(Sender, erlang, apply, [fun() -> pong = net_adm:ping(Node), Exit(Receiver) end, []]),
    until(fun() -> not run(Peer, fun() -> is_process_alive(Receiver) end) end).

send_and_stop(Receiver) ->
    Receiver ! last,
    init:stop().

%% With weft_node suspended, only the exit can send what the port has taken.
queue_and_halt(Receiver) ->
    erlang:suspend_process(whereis(weft_node)),
    {ok, Packets} = net_kernel:node_info(node(Receiver), out),
    [Receiver ! N || N <- lists:seq(1, 100)],
    until(fun() -> {ok, Now} = net_kernel:node_info(node(Receiver), out), Now >= Packets + 100 end),
    halt().

%% An idle connection carries ticks, and ends when they stop.
ticks() ->
    [A, B] = [start(Node, [{"ERL_FLAGS", "-kernel net_ticktime 4"}]) || Node <- [e@one, f@one]],
    Os = run(B, fun os:getpid/0),
    run(A, fun() ->
               pong = net_adm:ping(f@one),
               ok = global:sync(),
               {ok, Packets} = net_kernel:node_info(f@one, in),
               until(fun() -> {ok, Now} = net_kernel:node_info(f@one, in), Now >= Packets + 2 end),
               net_kernel:monitor_nodes(true, [nodedown_reason]),
               os:cmd("kill -STOP " ++ Os),
               ?assertEqual([{nodedown_reason, net_tick_timeout}], receive {nodedown, f@one, Why} -> Why end)
           end),
    os:cmd("kill -CONT " ++ Os),
    lists:foreach(fun peer:stop/1, [A, B]).

stop_with_stalled_peer() ->
    [A, B] = [start(Node, [{"WEFT_LINGER", "100ms"}]) || Node <- [h@one, i@one]],
    Os = run(B, fun os:getpid/0),
    ?assertEqual(ok, run(A, fun() ->
                                pong = net_adm:ping(i@one),
                                os:cmd("kill -STOP " ++ Os),
                                Sender = spawn(fun Flood() -> {nobody, i@one} ! <<0:80000>>, Flood() end),
                                until(fun() -> process_info(Sender, status) =:= {status, suspended} end),
                                timer:sleep(100),
                                exit(Sender, kill),
                                weft:stop()
                            end)),
    os:cmd("kill -CONT " ++ Os),
    lists:foreach(fun peer:stop/1, [A, B]).

%% The next server opens the node under the same name, which the old node must have given up.
killed_server(Node) ->
    Peer = start(g@one, []),
    run(Peer, fun() ->
                  [begin
                       until(fun() -> net_adm:ping(Node) =:= pong end),
                       monitor_node(Node, true),
                       exit(whereis(weft_node), kill),
                       receive {nodedown, Node} -> ok end
                   end || _ <- lists:seq(1, 3)]
              end),
    peer:stop(Peer).

wrong_cookie(Node) ->
    erlang:disconnect_node(Node),
    erlang:set_cookie(Node, wrong),
    ?assertEqual(pang, net_adm:ping(Node)),
    erlang:set_cookie(Node, test),
    until(fun() -> net_adm:ping(Node) =:= pong end).

wrong_key(Env, Node) ->
    ok = file:write_file("wrong.key", binary:encode_hex(rand:bytes(32))),
    ok = file:change_mode("wrong.key", 8#600),
    Peer = start('c@127.0.0.4', [{"WEFT_KEY_FILE", "wrong.key"} | Env]),
    Logged = run(Peer, fun() ->
                           Self = self(),
                           logger:add_primary_filter(test, {fun(Event, _) -> Self ! Event, stop end, []}),
                           pang = net_adm:ping(Node),
                           receive #{level := error, msg := {Format, Args}} -> io_lib:format(Format, Args) end
                       end),
    ?assertNotEqual(nomatch, string:find(Logged, "permission denied")),
    peer:stop(Peer).

kill_and_restart(A, B, Node) ->
    Watcher = run(A, fun() -> spawn(fun() -> monitor_node(Node, true), receive {nodedown, Node} -> ok end end) end),
    pong = run(A, fun() -> net_adm:ping(Node) end),
    kill(B),
    until(fun() -> not run(A, fun() -> is_process_alive(Watcher) end) end),
    Again = start(Node, []),
    ?assertEqual(pong, run(A, fun() -> net_adm:ping(Node) end)),
    peer:stop(Again).

%% The other node still holds its connection to the dead one.
restart_before_timeout(Peer, Node, Env, Other) ->
    kill(Peer),
    Again = start(Node, Env),
    ?assertEqual(pong, run(Again, fun() -> net_adm:ping(Other) end)),
    peer:stop(Again).
