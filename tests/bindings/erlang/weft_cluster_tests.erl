%% SPDX-License-Identifier: Apache-2.0
%% Clusters with default settings, over the carrier that CARRIER names.
-module(weft_cluster_tests).

-include_lib("eunit/include/eunit.hrl").
-import(weft_test_nodes, [start/2, run/2, kill/1, until/1, host/1]).

-define(CASE(Body), {??Body, {timeout, 600, ?_test(Body)}}).
-define(A, 'a@127.0.0.2').
-define(B, 'b@127.0.0.3').
-define(C, 'c@127.0.0.3').

%% B and C have the same WEFT_LISTEN.
cluster_test_() ->
    {setup, fun() -> [start(Node, host(weft_dist:host(Node))) || Node <- [?A, ?B, ?C]] end,
     fun(Peers) -> [peer:stop(Peer) || Peer <- Peers, is_process_alive(Peer)] end,
     fun([A, B, C]) ->
         [?CASE(?assertEqual([pong, pong], run(A, fun() -> lists:map(fun net_adm:ping/1, [?C, ?B]) end))),
          ?CASE(joins(list_to_integer(os:getenv("JOINS", "30")))),
          ?CASE(shell(A, [{"WEFT_SECURITY", "none"}, {"ERL_ZFLAGS", "-kernel inet_dist_use_interface {127,0,0,2}"}])),
          ?CASE(shell(A, [])),
          ?CASE(found_without_listen(A)),
          {timeout, 120, ?_test(run(A, fun large_first_message/0))},
          ?CASE(stopped_peer(A, B)),
          ?CASE(busy_peer(A)),
          ?CASE(killed_without_icmp()),
          ?CASE(first_node_of_host_exits(A, B, C))]
     end}.

%% It is not fragmented. If its cost grew with the square of its size, it would take minutes.
large_first_message() ->
    Large = binary:copy(rand:bytes(1000), 300000),
    Peer = start('large@127.0.0.4', [{"ERL_ZFLAGS", "-hidden"} | host("127.0.0.4")]),
    ?assertEqual(erlang:crc32(Large), erpc:call('large@127.0.0.4', erlang, crc32, [Large])),
    peer:stop(Peer).

%% The new node pings one member, and global connects it to the others from both sides at once.
joins(Count) ->
    {ok, Peer, _} = peer:start_link(weft_test_nodes:options(host("127.0.0.3"))),
    [run(Peer, fun() -> join(list_to_atom("j" ++ integer_to_list(N) ++ "@127.0.0.3"), lists:nth(N rem 3 + 1, [?A, ?B, ?C])) end)
     || N <- lists:seq(1, Count)],
    peer:stop(Peer).

join(Name, Seed) ->
    {ok, _} = net_kernel:start([Name, longnames]),
    ok = net_kernel:monitor_nodes(true),
    ?assertEqual(pong, net_adm:ping(Seed)),
    [receive
         {nodeup, Node} -> ok;
         {nodedown, Lost} -> error({Name, lost, Lost})
     after 60000 -> error({Name, missing, Node, sys:get_state(global_name_server)})
     end || Node <- [?A, ?B, ?C]],
    ?assertEqual([{ok, ?A}, {ok, ?B}, {ok, ?C}], erpc:multicall([?A, ?B, ?C], erlang, node, [])),
    leave().

%% global releases its lock by node name, so a lock that it holds while the name goes away stays set and blocks the next join.
%% Holding that lock here keeps global from taking it, and it is released when this process exits.
%% Without global:disconnect(), global may report the first closed connection to the other members, who then drop both of its ends.
leave() ->
    until(fun() -> global:set_lock({global, self()}, [node()], 0) end),
    global:disconnect(),
    ok = net_kernel:stop().

%% A node without WEFT_LISTEN either reaches all members or is hidden from global.
shell(A, Env) ->
    Shell = start('shell@127.0.0.2', Env ++ lists:keydelete("WEFT_LISTEN", 1, host("127.0.0.2"))),
    ?assertEqual(pong, run(Shell, fun() -> net_adm:ping(?A) end)),
    Visible = [Node || Env =/= [] orelse not weft_test_nodes:is_weft(), Node <- [?A, ?B, ?C]],
    until(fun() -> lists:sort(run(Shell, fun erlang:nodes/0)) =:= Visible end),
    ?assertEqual([?B, ?C] ++ ['shell@127.0.0.2' || Visible =/= []], lists:sort(run(A, fun erlang:nodes/0))),
    peer:stop(Shell),
    until(fun() -> lists:sort(run(A, fun() -> nodes(connected) end)) =:= [?B, ?C] end).

found_without_listen(A) ->
    Peer = start('e@127.0.0.6', [{"WEFT_SECURITY", "none"},
                                 {"ERL_ZFLAGS", "-hidden -kernel inet_dist_use_interface any"}]),
    ?assertEqual(pong, run(A, fun() -> net_adm:ping('e@127.0.0.6') end)),
    peer:stop(Peer).

%% For longer than weft's usual peer timeout.
stopped_peer(A, B) ->
    Os = run(B, fun os:getpid/0),
    run(A, fun() ->
               monitor_node(?B, true),
               os:cmd("kill -STOP " ++ Os ++ "; sleep 4.5; kill -CONT " ++ Os),
               ?assertEqual(pong, net_adm:ping(?B)),
               ?assertEqual({messages, []}, process_info(self(), messages))
           end).

%% A busy process at high priority keeps all ordinary ones from running.
busy_peer(A) ->
    Peer = start('busy@127.0.0.4', [{"ERL_ZFLAGS", "+S 1 -hidden"} | host("127.0.0.4")]),
    run(A, fun() ->
               Self = self(),
               Busy = fun Loop() -> receive stop -> ok; N -> Self ! {echo, N}, Loop() after 0 -> Loop() end end,
               Pid = spawn_opt('busy@127.0.0.4', Busy, [{priority, high}]),
               [begin Pid ! N, ?assertEqual(N, receive {echo, Got} -> Got end) end || N <- lists:seq(1, 20)],
               Pid ! stop
           end),
    peer:stop(Peer).

%% Hosts limit the rate of ICMP, so it cannot be relied on. Here another socket takes the port. With this tick time, a node
%% that missed the exit would not notice it before the test's timeout.
killed_without_icmp() ->
    Peer = start('k@127.0.0.7', [{"ERL_ZFLAGS", "-hidden"} | host("127.0.0.7")]),
    Watcher = start('w@127.0.0.8', [{"ERL_ZFLAGS", "-hidden -kernel net_ticktime 1000"} | host("127.0.0.8")]),
    ?assertEqual(pong, run(Peer, fun() -> net_adm:ping('w@127.0.0.8') end)),
    HasRead = fun(Port) ->
                  erlang:port_info(Port, name) =:= {name, "tcp_inet"} andalso inet:getstat(Port, [recv_oct]) =:= {ok, [{recv_oct, 1}]}
              end,
    until(fun() -> not weft_test_nodes:is_weft() orelse run(Watcher, fun() -> lists:any(HasRead, erlang:ports()) end) end),
    kill(Peer),
    until(fun() -> element(1, gen_udp:open(7000, [{ip, {127, 0, 0, 7}}, {active, false}])) =:= ok end),
    until(fun() -> run(Watcher, fun() -> nodes(connected) end) =:= [] end),
    peer:stop(Watcher).

%% C is still found, and then comes back on another port.
first_node_of_host_exits(A, B, C) ->
    peer:stop(B),
    New = start('d@127.0.0.5', [{"ERL_ZFLAGS", "-hidden"} | host("127.0.0.5")]),
    ?assertEqual(pong, run(New, fun() -> net_adm:ping(?C) end)),
    kill(C),
    Again = start(?C, host("127.0.0.3")),
    ?assertEqual(pong, run(Again, fun() -> net_adm:ping(?A) end)),
    ?assertEqual(pong, run(A, fun() -> net_adm:ping(?C) end)),
    lists:foreach(fun peer:stop/1, [New, Again]).
