%% SPDX-License-Identifier: Apache-2.0
-module(weft_dist_tests).

-include_lib("eunit/include/eunit.hrl").
-import(weft_test_nodes, [start/2, run/2, kill/1, until/1, is_weft/0]).

-define(CASE(Body), {??Body, {timeout, 120, ?_test(Body)}}).
-define(WEFT_CASE(Body), [?CASE(Body) || is_weft()]). % uses more of weft than the carrier

one_host_test_() ->
    {setup, fun() -> {start(a@localhost, []), start(b@localhost, [])} end, fun({A, _}) -> peer:stop(A) end,
     fun({A, B}) ->
         [?CASE(run(A, fun() -> rpc_and_large_terms(b@localhost) end)),
          ?CASE(run(A, fun() -> order(b@localhost) end)),
          ?CASE(run(A, fun() -> global_and_pg(b@localhost) end)),
          ?CASE(run(A, fun() -> mnesia(b@localhost) end)),
          ?WEFT_CASE(run(A, fun() -> channel(b@localhost) end)),
          ?CASE(run(A, fun() -> reconnect(b@localhost) end)),
          ?CASE(run(A, fun() -> back_pressure(b@localhost) end)),
          ?WEFT_CASE(run(A, fun() -> send_buffer(b@localhost) end)),
          ?CASE(?assertEqual(pang, run(A, fun() -> net_adm:ping(nobody@localhost) end))),
          ?CASE(run(A, fun() -> wrong_cookie(b@localhost) end)),
          ?CASE(simultaneous([{s@localhost, []}, {t@localhost, []}])),
          ?WEFT_CASE(until(fun() -> weft_dist:names() =:= ["a", "b"] end)),
          ?CASE(dynamic_name()),
          ?CASE(rename_while_connecting()),
          ?CASE(send_then_exit(A, a@localhost, c@localhost, [], fun send_and_stop/1)),
          ?WEFT_CASE(send_then_exit(A, a@localhost, d@localhost, [], fun queue_and_halt/1)),
          ?CASE(ticks()),
          ?WEFT_CASE(listening([key_file("own.key")], true)),
          ?WEFT_CASE(listening([{"WEFT_SECURITY", "none"}], false)),
          ?WEFT_CASE(listening([key_file("own.key"), {"ERL_ZFLAGS", "-kernel inet_dist_use_interface {192,0,2,1}"}], false)),
          ?WEFT_CASE(stop_with_stalled_peer()),
          ?WEFT_CASE(killed_server(a@localhost)),
          ?CASE(kill_and_restart(A, B, b@localhost))]
     end}.

two_hosts_test_() ->
    Env = fun weft_test_nodes:host/1,
    {setup, fun() -> {start('a@127.0.0.2', Env("127.0.0.2")), start('b@127.0.0.3', Env("127.0.0.3"))} end,
     fun({A, _}) -> peer:stop(A) end,
     fun({A, B}) ->
         [?CASE(run(A, fun() -> Test('b@127.0.0.3') end))
          || Test <- [fun rpc_and_large_terms/1, fun order/1, fun socket_calls/1, fun reconnect/1]
                     ++ [Test || is_weft(), Test <- [fun channel/1, fun channel_beside_calls/1]]]
         ++ [?CASE(simultaneous([{'s@127.0.0.6', Env("127.0.0.6")}, {'t@127.0.0.7', Env("127.0.0.7")}])),
             ?WEFT_CASE(bad_lookups({127, 0, 0, 3}, <<"b.127.0.0.3">>)),
             ?WEFT_CASE(wrong_key(Env("127.0.0.4"), 'a@127.0.0.2')),
             ?WEFT_CASE(send_then_exit(A, 'a@127.0.0.2', 'd@127.0.0.5', Env("127.0.0.5"), fun queue_and_halt/1)),
             ?CASE(restart_before_timeout(B, 'b@127.0.0.3', Env("127.0.0.3"), 'a@127.0.0.2'))]
     end}.

%% Ports and weft_node contend for the worker. Without ticks, nothing would end a stall after a lost wake-up.
calls_from_several_schedulers_test_() ->
    Start = fun(Node) -> start(Node, [{"ERL_ZFLAGS", "+S 2:2 -kernel net_ticktime 3600"}]) end,
    {setup, fun() -> lists:map(Start, [p@localhost, q@localhost]) end, fun(Peers) -> lists:foreach(fun peer:stop/1, Peers) end,
     fun([Peer, _]) -> ?CASE([run(Peer, fun() -> parallel_calls(q@localhost) end) || _ <- lists:seq(1, 400)]) end}.

parallel_calls(Node) ->
    Call = fun(Data) -> [Data = erpc:call(Node, erlang, hd, [[Data]]) || _ <- lists:seq(1, 5)] end,
    Monitors = [spawn_opt(fun() -> Call(<<0:(8000 * KB)>>) end, [monitor, {scheduler, 1 + KB rem 2}])
                || KB <- [0, 1, 64, 65, 130, 321]],
    [?assertEqual(normal, receive {'DOWN', Monitor, _, _, Reason} -> Reason end) || {_, Monitor} <- Monitors].

rpc_and_large_terms(Node) ->
    ?assertEqual(Node, rpc:call(Node, erlang, node, [])),
    Protocol = case is_weft() of true -> weft; false -> tcp end,
    ?assertMatch({ok, {net_address, _, _, Protocol, _}}, net_kernel:node_info(Node, address)),
    Large = binary:copy(rand:bytes(1001), 5000),
    ?assert([Large] =:= erpc:call(Node, lists, reverse, [[Large]])),
    Mixed = [binary:part(Large, N, 37 * N) || N <- lists:seq(1, 300)],
    ?assert(lists:reverse(Mixed) =:= erpc:call(Node, lists, reverse, [Mixed])),
    %% Fragments of several processes interleave, and those of short messages are merged.
    Echo = fun(Size) -> Part = binary:part(Large, Size, Size), {Part} =:= erpc:call(Node, erlang, list_to_tuple, [[Part]]) end,
    Monitors = [spawn_monitor(fun() -> exit(lists:all(Echo, lists:seq(N * 65536 - 200, N * 65536, 10))) end)
                || N <- [1, 1, 2, 3, 4, 5]],
    [?assert(receive {'DOWN', Monitor, _, _, Same} -> Same end) || {_, Monitor} <- Monitors].

socket_calls(Node) ->
    {_, Port} = lists:keyfind(Node, 1, erlang:system_info(dist_ctrl)),
    Read = fun() -> {ok, Statistics} = inet:getstat(Port), maps:from_list(Statistics) end,
    #{recv_oct := In, send_oct := Out, send_cnt := Count} = Read(),
    erpc:call(Node, binary, copy, [<<0:80000>>, 3]),
    ?assertMatch(#{recv_oct := I, send_oct := O, send_cnt := C, send_pend := Pending}
                   when I > In + 30000 andalso O > Out + 10000 andalso O < Out + 30000 andalso C > Count andalso Pending < 10000,
                 Read()),
    ?assertEqual(ok, net_kernel:setopts(new, [{nodelay, true}])),
    ?assertEqual(ok, net_kernel:setopts(Node, [{keepalive, true}])),
    ?assertEqual({ok, [{keepalive, true}]}, net_kernel:getopts(Node, [keepalive])),
    ?assertMatch({error, {badopts, _}}, net_kernel:setopts(Node, [{packet, 2}])).

%% A stopped peer takes far less than this, so the sender finishes only if the port queues the rest.
send_buffer(Node) ->
    Os = erpc:call(Node, os, getpid, []),
    Block = binary:copy(<<0>>, 1 bsl 16),
    Flood = fun() ->
                os:cmd("kill -STOP " ++ Os),
                {_, Monitor} = spawn_monitor(fun() -> [{nobody, Node} ! Block || _ <- lists:seq(1, 400)] end),
                receive {'DOWN', Monitor, _, _, normal} -> os:cmd("kill -CONT " ++ Os) end,
                ?assertEqual({ok, [{sndbuf, 1 bsl 26}]}, net_kernel:getopts(Node, [sndbuf])),
                pong = net_adm:ping(Node)
            end,
    ?assertMatch({error, {badopts, _}}, net_kernel:setopts(Node, [{sndbuf, -1}])),
    ok = net_kernel:setopts(Node, [{sndbuf, 1 bsl 26}]),
    Flood(),
    ok = net_kernel:setopts(new, [{sndbuf, 1 bsl 26}]),
    true = disconnect_node(Node),
    until(fun() -> net_adm:ping(Node) =:= pong end),
    Flood().

%% Only credentials, or an address that the user names, open a port.
listening(Env, Expected) ->
    Peer = start(l@localhost, Env),
    ?assertEqual(Expected, run(Peer, fun() -> weft_node:call(has_network) end)),
    peer:stop(Peer).

key_file(Name) ->
    ok = file:write_file(Name, binary:encode_hex(rand:bytes(32))),
    ok = file:change_mode(Name, 8#600),
    {"WEFT_KEY_FILE", Name}.

%% One side answers `nok' and closes, and the other must read that before it sees the close.
%% global is off, because it can hang after rapid reconnects over either carrier.
simultaneous(Nodes) ->
    [A, B] = [start(Node, [{"ERL_ZFLAGS", "-connect_all false"} | Env]) || {Node, Env} <- Nodes],
    Pairs = [{A, run(B, fun erlang:node/0)}, {B, run(A, fun erlang:node/0)}],
    Self = self(),
    [begin
         until(fun() ->
                   [run(Peer, fun() -> disconnect_node(Node), net_kernel:nodes_info() end) || {Peer, Node} <- Pairs]
                       =:= [{ok, []}, {ok, []}]
               end),
         [spawn_link(fun() -> Self ! {connected, run(Peer, fun() -> net_kernel:connect_node(Node) end)} end)
          || {Peer, Node} <- Pairs],
         ?assertEqual([true, true], [receive {connected, Result} -> Result end || _ <- Pairs]),
         [pong = run(Peer, fun() -> net_adm:ping(Node) end) || {Peer, Node} <- Pairs]
     end || _ <- lists:seq(1, list_to_integer(os:getenv("JOINS", "15")))],
    lists:foreach(fun peer:stop/1, [A, B]).

bad_lookups(Ip, Name) ->
    {ok, Socket} = gen_udp:open(0, [binary]),
    rand:seed(exsss, erlang:phash2(os:getenv("WEFT_TEST_SEED"))),
    [ok = gen_udp:send(Socket, Ip, 4369, [Start, rand:bytes(N)]) || Start <- [[], [1]], N <- lists:seq(0, 90, 3)],
    ok = gen_udp:send(Socket, Ip, 4369, [<<1, 7:64>>, Name]),
    ?assertEqual(7000, receive {udp, Socket, _, _, <<1, 7:64, Port:16>>} -> Port end).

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

%% The pauses make the ports and weft_node take turns at polling.
channel_beside_calls(Node) ->
    {Self, Numbers} = {node(), lists:seq(1, 1500)},
    Size = fun(N) -> case N rem 50 of 0 -> 300000; _ -> 1 end end,
    {ok, Channel} = weft:open_channel("turns", #{priority => bulk}),
    Callers = [spawn_link(fun Call() -> Node = erpc:call(Node, erlang, node, []), Call() end) || _ <- [1, 2]],
    spawn_link(Node, fun() ->
                         {ok, Out} = weft:open_channel("turns", #{priority => bulk}),
                         {ok, Sender} = weft:open_sender(Out, Self, #{}),
                         [begin ok = weft:send(Sender, <<N:32, 0:(Size(N))/unit:8>>), timer:sleep(N rem 7 div 6) end || N <- Numbers]
                     end),
    ?assert(Numbers =:= [receive {weft, Channel, _, <<N:32, _/binary>>} -> N end || _ <- Numbers]),
    [unlink(Pid) andalso exit(Pid, kill) || Pid <- Callers].

%% More connections than a link has lanes: each must give its own back.
reconnect(Node) ->
    [begin
         true = erlang:disconnect_node(Node),
         until(fun() -> net_adm:ping(Node) =:= pong end)
     end || _ <- lists:seq(1, 70)],
    %% A term that is sent before the connection is up is one packet, however large.
    true = erlang:disconnect_node(Node),
    Large = binary:copy(rand:bytes(1001), 3000),
    until(fun() -> rpc:call(Node, erlang, crc32, [Large]) =:= erlang:crc32(Large) end).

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
%% Distribution stops while connections are being set up.
rename_while_connecting() ->
    {ok, Peer, _} = peer:start_link(weft_test_nodes:options([])),
    Name = fun(Prefix, N) -> list_to_atom(Prefix ++ integer_to_list(N) ++ "@localhost") end,
    Round = fun(N) ->
                ?assertMatch({ok, _}, net_kernel:start([Name("renamed", N), shortnames])),
                [erlang:monitor_node(Name("absent", I), true) || I <- lists:seq(1, 50)],
                ok = net_kernel:stop(),
                %% These outlive their supervisor if that is killed for stopping too slowly.
                until(fun() -> lists:all(fun(Server) -> whereis(Server) =:= undefined end, [auth, net_kernel, erl_epmd]) end)
            end,
    run(Peer, fun() -> lists:foreach(Round, lists:seq(1, 10)) end),
    peer:stop(Peer).

dynamic_name() ->
    ?assertEqual("a@localhost", os:cmd("erl -noshell " ++ weft_test_nodes:flags() ++ " -sname undefined@localhost "
                                 "-eval 'net_kernel:connect_node(a@localhost), "
                                 "io:format(\"~w\", [rpc:call(a@localhost, erlang, node, [])]), halt().'")).

send_then_exit(Peer, Node, SenderNode, Env, Exit) ->
    Receiver = run(Peer, fun() -> spawn(fun() -> receive _ -> ok end end) end),
    Sender = start(SenderNode, Env),
    unlink(Sender),
    peer:cast(Sender, erlang, apply, [fun() -> pong = net_adm:ping(Node), Exit(Receiver) end, []]),
    until(fun() -> not run(Peer, fun() -> is_process_alive(Receiver) end) end).

send_and_stop(Receiver) ->
    Receiver ! last,
    init:stop().

%% A call of the NIF hands polling to weft_node. With that suspended, only the exit can send what the port has taken.
queue_and_halt(Receiver) ->
    {ok, Channel} = weft:open_channel("unused", #{}),
    erlang:suspend_process(whereis(weft_node)),
    ok = weft:set_active(Channel, true),
    {ok, Packets} = net_kernel:node_info(node(Receiver), out),
    [Receiver ! N || N <- lists:seq(1, 100)],
    until(fun() -> {ok, Now} = net_kernel:node_info(node(Receiver), out), Now >= Packets + 100 end),
    halt().

%% An idle connection carries ticks, and ends when they stop.
ticks() ->
    [A, B] = [start(Node, [{"ERL_ZFLAGS", "-kernel net_ticktime 4"}]) || Node <- [e@localhost, f@localhost]],
    Os = run(B, fun os:getpid/0),
    run(A, fun() ->
               pong = net_adm:ping(f@localhost),
               ok = global:sync(),
               {ok, Packets} = net_kernel:node_info(f@localhost, in),
               until(fun() -> {ok, Now} = net_kernel:node_info(f@localhost, in), Now >= Packets + 2 end),
               net_kernel:monitor_nodes(true, [nodedown_reason]),
               os:cmd("kill -STOP " ++ Os),
               ?assertEqual([{nodedown_reason, net_tick_timeout}], receive {nodedown, f@localhost, Why} -> Why end)
           end),
    os:cmd("kill -CONT " ++ Os),
    lists:foreach(fun peer:stop/1, [A, B]).

stop_with_stalled_peer() ->
    [A, B] = [start(Node, [{"WEFT_LINGER", "100ms"}]) || Node <- [h@localhost, i@localhost]],
    Os = run(B, fun os:getpid/0),
    ?assertEqual(ok, run(A, fun() ->
                                pong = net_adm:ping(i@localhost),
                                os:cmd("kill -STOP " ++ Os),
                                Sender = spawn(fun Flood() -> {nobody, i@localhost} ! <<0:80000>>, Flood() end),
                                until(fun() -> process_info(Sender, status) =:= {status, suspended} end),
                                timer:sleep(100),
                                exit(Sender, kill),
                                weft:stop()
                            end)),
    os:cmd("kill -CONT " ++ Os),
    lists:foreach(fun peer:stop/1, [A, B]).

%% The next server opens the node under the same name, which the old node must have given up.
killed_server(Node) ->
    Peer = start(g@localhost, []),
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
    Peer = start('c@127.0.0.4', [key_file("wrong.key") | Env]),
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
