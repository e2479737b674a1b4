%% SPDX-License-Identifier: Apache-2.0
%% @private Detects at once that a node on another host was killed, through an idle TCP connection that its kernel closes.
%% Timeouts and rate-limited ICMP tell each peer at a different time. If the node is back by then, global takes the late
%% reports for a partition, and disconnects the new node.
-module(weft_dist_exit).

-export([listen/2, watch/2]).

-define(OPTIONS, [binary, {packet, 1}, {active, false}, {keepalive, true}]).
-define(TIMEOUT_MS, 10000).
-define(RETRY_MS, 10).
-define(TRIES, 5).

%% Listens on the TCP port with the number of the node's UDP port, if it is free, for as long as the caller lives.
-spec listen(binary(), binary()) -> ok.
listen(Name, Address) ->
    case weft_port_mapper:split(Address) of
        {Network, Host, Port} when Network =:= <<"udp">>; Network =:= <<"ud">>; Network =:= <<"verbs">> ->
            {Id, _} = rand:uniform_s(1 bsl 56, rand:seed_s(exsss)),
            listen(weft_port_mapper:bind_addresses(Host), binary_to_integer(Port), <<Id:64, Name/binary>>);
        _ ->
            ok
    end.

listen([], _, _) ->
    ok;
listen([Ip | Others], Port, Greeting) ->
    DualStack = [{ipv6_v6only, false} || tuple_size(Ip) =:= 8],
    case gen_tcp:listen(Port, [{ip, Ip}, {reuseaddr, true}, {backlog, 1024} | DualStack] ++ ?OPTIONS) of
        {ok, Listener} ->
            _ = spawn_opt(fun() -> accept(Listener, Greeting, #{}) end, [{priority, max}]),
            ok;
        {error, _} ->
            listen(Others, Port, Greeting)
    end.

%% Anyone may connect, so the number of sockets is limited by that of the node's peers.
accept(Listener, Greeting, Sockets) ->
    Result = gen_tcp:accept(Listener, ?TIMEOUT_MS),
    Open = close_ended(Sockets),
    timer:sleep(1), % so that a flood cannot starve other processes
    case Result of
        {ok, Socket} ->
            case map_size(Open) < 16 + 2 * length(nodes(connected)) andalso gen_tcp:send(Socket, Greeting) of
                ok ->
                    _ = inet:setopts(Socket, [{active, once}]),
                    accept(Listener, Greeting, Open#{Socket => true});
                _ ->
                    gen_tcp:close(Socket),
                    accept(Listener, Greeting, Open)
            end;
        {error, Reason} when Reason =:= closed; Reason =:= einval ->
            ok;
        {error, _} ->
            accept(Listener, Greeting, Open)
    end.

%% A watcher sends nothing, so any event ends its connection.
close_ended(Sockets) ->
    receive
        Event when is_map_key(element(2, Event), Sockets) ->
            gen_tcp:close(element(2, Event)),
            close_ended(maps:remove(element(2, Event), Sockets));
        _ ->
            close_ended(Sockets)
    after 0 -> Sockets
    end.

%% Watches Node for as long as the caller lives, and ends the links of Sender when it has exited.
-spec watch(node(), reference()) -> ok.
watch(Node, Sender) ->
    Controller = self(),
    _ = weft_dist:host(Node) =/= weft_dist:host(node()) andalso
        spawn_opt(fun() ->
                      Monitor = monitor(process, Controller),
                      has_exited(Node, Monitor) andalso gen_server:cast(weft_node, {abort_peer, Sender})
                  end, [{priority, max}]),
    ok.

has_exited(Node, Monitor) ->
    Name = weft:peer_name(Node),
    case weft_port_mapper:find(Name, weft_dist:host(Node)) of
        {ok, Address} ->
            case connect(Address) of
                {ok, Socket, <<_:64, Name/binary>> = Greeting} -> await_close(Socket, Address, Greeting, Monitor);
                _ -> false
            end;
        _ ->
            false
    end.

await_close(Socket, Address, Greeting, Monitor) ->
    _ = inet:setopts(Socket, [{active, once}]),
    receive
        {'DOWN', Monitor, _, _, _} -> false;
        {tcp_closed, Socket} -> confirm(Address, Greeting, Monitor, ?TRIES);
        {tcp, Socket, _} -> false
    end.

%% A firewall may close an idle connection too. An exiting process may still accept one.
confirm(_, _, _, 0) ->
    false;
confirm(Address, Greeting, Monitor, Tries) ->
    timer:sleep(?RETRY_MS),
    case connect(Address) of
        {ok, Socket, Greeting} -> await_close(Socket, Address, Greeting, Monitor);
        {ok, _, _OtherProcess} -> true;
        {error, econnrefused} -> true;
        {error, _} -> confirm(Address, Greeting, Monitor, Tries - 1)
    end.

connect({Ip, Port}) ->
    case gen_tcp:connect(Ip, Port, ?OPTIONS, ?TIMEOUT_MS) of
        {ok, Socket} ->
            case gen_tcp:recv(Socket, 0, ?TIMEOUT_MS) of
                {ok, Greeting} -> {ok, Socket, Greeting};
                Error -> gen_tcp:close(Socket), Error
            end;
        Error ->
            Error
    end.
