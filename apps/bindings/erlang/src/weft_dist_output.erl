%% SPDX-License-Identifier: Apache-2.0
%% @private The process that controls one distribution connection. It sends the handshake and the ticks; all other packets go from
%% the runtime to the connection's port (c_src/stream.c).
-module(weft_dist_output).

-export([connect/2, accept/3, send/2, recv/3, port/1, activate/3, tick/1]).

-include("weft_dist.hrl").

-define(CONNECT_RETRY_MS, 100).
-define(CONNECT_RETRY_MAX_MS, 1600).
-define(BLOCKED_CHECK_MS, 1000). % no event tells a blocked writer that the node has stopped
-define(SPAWN, [{priority, max}]).

%% Returns a controller that is linked to the caller, and whether the peer's cluster spans hosts. The caller's setup timer
%% limits the retries.
-spec connect(reference(), node()) -> {pid(), boolean()}.
connect(Channel, Node) ->
    {Id, _} = rand:uniform_s(1 bsl 56, rand:seed_s(exsss)),
    Key = {weft:peer_name(Node), Id},
    Located = case weft_node:locate(Node) of
                  {ok, Outcome} -> Outcome;
                  {error, {eclosed, _}} -> exit(connection_closed);
                  {error, {_, Text}} -> fail(Node, Text)
              end,
    {Caller, Server} = {self(), whereis(weft_node)},
    Controller = spawn_opt(fun() ->
                               gen_server:cast(Server, {dist, {add, Key, self()}}),
                               await_accept(open(Server, Channel, Key), Key, Caller, ?CONNECT_RETRY_MS)
                           end, [link | ?SPAWN]),
    receive
        {accepted, Controller, <<?SPANS_HOSTS, _/binary>>} ->
            {Controller, true};
        {accepted, Controller, _} ->
            {Controller, false};
        {lost, Controller, eacces} ->
            fail(Node, "permission denied; check the credentials of both nodes");
        {lost, Controller, Code} when Code =:= epeerreset; Code =:= eclosed; % a link to its previous incarnation
                                      Code =:= etimedout orelse Code =:= eunreachable, Located =/= absent;
                                      Code =:= econnrefused, Located =:= silent -> % the port was a guess
            timer:sleep(?CONNECT_RETRY_MS),
            connect(Channel, Node);
        {lost, Controller, _} ->
            exit(connection_closed)
    end.

-spec fail(node() | binary(), unicode:chardata()) -> no_return().
fail(Peer, Text) ->
    logger:error("weft: cannot connect to ~ts: ~ts", [Peer, Text]),
    exit(connection_closed).

%% Starts a controller and offers it to the acceptor. Without one, or while the node lingers, the connection is refused.
%% The caller is the node's server.
-spec accept(reference(), {binary(), non_neg_integer()}, pid() | undefined) -> pid().
accept(Channel, {_, Id} = Key, Acceptor) ->
    Server = self(),
    spawn_opt(fun() ->
                  Sender = open(Server, Channel, Key),
                  true = is_pid(Acceptor) andalso is_process_alive(Acceptor) orelse exit(connection_closed),
                  write(Sender, ?TAG(Id, ?ACCEPT), [?SPANS_HOSTS || spans_hosts()]),
                  Acceptor ! {connection, self()},
                  handshake(Sender, Key)
              end, ?SPAWN).

spans_hosts() ->
    lists:any(fun(Node) -> weft_dist:host(Node) =/= weft_dist:host(node()) end, nodes())
        andalso weft_node:call_running(has_network) =:= true.

%% Waits, because the caller may exit next and take the controller with it.
-spec send(pid(), iodata()) -> ok.
send(Controller, Packet) ->
    Controller ! {send, self(), Packet},
    receive {sent, Controller} -> ok end.

-spec recv(pid(), non_neg_integer(), timeout()) -> {ok, [byte()]} | {error, closed | timeout}.
recv(Controller, _Length, Timeout) ->
    Controller ! {read, self()},
    receive
        {packet, Controller, Packet} -> {ok, binary_to_list(Packet)};
        {closed, Controller} -> {error, closed}
    after Timeout -> {error, timeout}
    end.

%% Called after the last packet of the handshake.
-spec port(pid()) -> {ok, port()}.
port(Controller) ->
    Controller ! {open_port, self()},
    receive {port, Controller, Port} -> {ok, Port} end.

-spec activate(pid(), node(), erlang:dist_handle()) -> ok.
activate(Controller, Node, _Handle) ->
    Controller ! {activate, Node},
    ok.

-spec tick(pid()) -> ok.
tick(Controller) ->
    Controller ! tick,
    ok.

%% A second process owns the sender, so that the peer is told however the controller ends.
open(Server, Channel, Key) ->
    Controller = self(),
    {_, Monitor} = spawn_opt(fun() -> own_sender(Server, Controller, Channel, Key) end, [monitor | ?SPAWN]),
    receive
        {sender, Sender} -> Sender;
        {'DOWN', Monitor, _, _, _} -> exit(connection_closed)
    end.

own_sender(Server, Controller, Channel, {Peer, _} = Key) ->
    Monitor = monitor(process, Controller),
    _ = monitor(process, Server),
    case weft_node:call_running(Server, {dist_sender, Channel, Peer}) of
        {ok, Sender} ->
            Controller ! {sender, Sender},
            watch(Server, Controller, Monitor, Sender, Key);
        {refuse, Sender} ->
            write_close(Sender, Key);
        {error, {eclosed, _}} ->
            exit(connection_closed);
        {error, {_, Text}} ->
            fail(Peer, Text)
    end.

watch(Server, Controller, Monitor, Sender, Key) ->
    receive
        {'DOWN', Monitor, _, _, _} ->
            write_close(Sender, Key);
        {weft_error, _, {Code, _}} ->
            Controller ! {lost, Code},
            gen_server:cast(Server, {dist, {close, Key}}),
            watch(Server, Controller, Monitor, Sender, Key);
        _NodeStopped ->
            exit(Controller, connection_closed)
    end.

write_close(Sender, {_, Id}) ->
    write(Sender, ?TAG(Id, ?CLOSE), [], erlang:monotonic_time(millisecond) + weft_dist_config:tick_limit_ms()).

%% After a restart, the peer's first answer may take its link to this node's previous incarnation, and be lost with it.
await_accept(Sender, {_, Id} = Key, Caller, WaitMs) ->
    write(Sender, ?TAG(Id, ?CONNECT), []),
    receive
        {accepted, Flags} ->
            Caller ! {accepted, self(), Flags},
            handshake(Sender, Key);
        {lost, Code} -> Caller ! {lost, self(), Code};
        closed -> exit(connection_closed)
    after WaitMs -> await_accept(Sender, Key, Caller, min(2 * WaitMs, ?CONNECT_RETRY_MAX_MS))
    end.

handshake(Sender, {_, Id} = Key) ->
    receive
        {send, From, Packet} ->
            write(Sender, ?TAG(Id, ?DATA), [<<(iolist_size(Packet)):32>>, Packet]),
            From ! {sent, self()},
            handshake(Sender, Key);
        {read, Reader} ->
            gen_server:cast(weft_node, {dist, {read, Key, Reader}}),
            handshake(Sender, Key);
        {open_port, From} ->
            _ = [write(Sender, ?TAG(Id, ?ACCEPT), [?EXIT_LISTENER, Listener])
                 || <<_, _/binary>> = Listener <- [weft_node:call_running(exit_listener)]],
            Port = case weft_node:call_running({dist_port, Key, Sender}) of {ok, Opened} -> Opened; _ -> exit(connection_closed) end,
            try link(Port) catch error:noproc -> exit(connection_closed) end,
            From ! {port, self(), Port},
            connected(Port, Sender, Key, undefined)
    end.

connected(Port, Sender, Key, Node) ->
    receive
        {open_port, From} ->
            From ! {port, self(), Port},
            connected(Port, Sender, Key, Node);
        {activate, Peer} ->
            gen_server:cast(weft_node, {dist, {activate, Key}}),
            connected(Port, Sender, Key, Peer);
        {accepted, <<?EXIT_LISTENER, Listener/binary>>} when Node =/= undefined ->
            weft_dist_exit:watch(Node, Listener, Sender),
            connected(Port, Sender, Key, Node);
        tick ->
            try port_command(Port, [], [force]) catch error:badarg -> exit(connection_closed) end,
            connected(Port, Sender, Key, Node)
    end.

%% A failure shows as a close, once what the peer sent has been read.
write(Sender, Tag, Data) -> write(Sender, Tag, erlang:iolist_to_iovec(Data), infinity).

%% The caller waits by itself. weft_node would poll for as long as a send waits, which is all the time that a link takes to open.
write(Sender, Tag, Pieces, DeadlineMs) ->
    case erlang:monotonic_time(millisecond) < DeadlineMs andalso weft_nif:send(Sender, Tag, Pieces) of
        blocked -> receive writable -> ok after ?BLOCKED_CHECK_MS -> ok end, write(Sender, Tag, Pieces, DeadlineMs);
        again -> receive after 1 -> write(Sender, Tag, Pieces, DeadlineMs) end;
        _ -> ok
    end.
