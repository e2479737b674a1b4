%% SPDX-License-Identifier: Apache-2.0
%% @private The process that controls one distribution connection. It sends the handshake and the ticks; all other packets go from
%% the runtime to the connection's port (c_src/stream.c).
-module(weft_dist_output).

-export([connect/2, accept/3, send/2, recv/3, port/1, activate/3, tick/1]).

-include("weft_dist.hrl").

-define(CLOSE_TIMEOUT_MS, 5000).
-define(CONNECT_RETRY_MS, 100).
-define(SPAWN, [{priority, max}]).

%% Starts a controller that is linked to the caller.
-spec connect(reference(), node()) -> pid().
connect(Channel, Node) ->
    {Id, _} = rand:uniform_s(1 bsl 56, rand:seed_s(exsss)),
    Key = {weft:peer_name(Node), Id},
    spawn_opt(fun() ->
                  gen_server:cast(weft_node, {dist, {add, Key, self()}}),
                  Sender = open(Channel, Node, Id),
                  await_accept(Sender, Id),
                  handshake(Sender, Key)
              end, [link | ?SPAWN]).

%% Starts a controller and offers it to the acceptor. Without one, the connection is refused.
-spec accept(reference(), {binary(), non_neg_integer()}, pid() | undefined) -> pid().
accept(Channel, {Peer, Id} = Key, Acceptor) ->
    spawn_opt(fun() ->
                  Sender = open(Channel, Peer, Id),
                  true = is_pid(Acceptor) andalso is_process_alive(Acceptor) orelse exit(connection_closed),
                  write(Sender, ?TAG(Id, ?ACCEPT), []),
                  Acceptor ! {connection, self()},
                  handshake(Sender, Key)
              end, ?SPAWN).

-spec send(pid(), iodata()) -> ok.
send(Controller, Packet) ->
    Controller ! {send, Packet},
    ok.

-spec recv(pid(), non_neg_integer(), timeout()) -> {ok, [byte()]} | {error, timeout}.
recv(Controller, _Length, Timeout) ->
    Controller ! {read, self()},
    receive {packet, Controller, Packet} -> {ok, binary_to_list(Packet)} after Timeout -> {error, timeout} end.

%% Called after the last packet of the handshake.
-spec port(pid()) -> {ok, port()}.
port(Controller) ->
    Controller ! {open_port, self()},
    receive {port, Controller, Port} -> {ok, Port} end.

-spec activate(pid(), node(), erlang:dist_handle()) -> ok.
activate(Controller, _Node, _Handle) ->
    Controller ! activate,
    ok.

-spec tick(pid()) -> ok.
tick(Controller) ->
    Controller ! tick,
    ok.

%% A second process owns the sender, so that the peer is told however the controller ends.
open(Channel, Peer, Id) ->
    Controller = self(),
    {_, Monitor} = spawn_monitor(fun() -> own_sender(Controller, Channel, Peer, Id) end),
    receive
        {sender, Sender} -> Sender;
        {'DOWN', Monitor, _, _, _} -> exit(connection_closed)
    end.

own_sender(Controller, Channel, Peer, Id) ->
    Monitor = monitor(process, Controller),
    _ = monitor(process, weft_node),
    case weft:open_sender(Channel, Peer, #{}) of
        {ok, Sender} ->
            Controller ! {sender, Sender},
            receive
                {'DOWN', Monitor, _, _, _} -> weft_node:send(Sender, ?TAG(Id, ?CLOSE), [], ?CLOSE_TIMEOUT_MS);
                {weft_error, _, {eacces, _}} ->
                    logger:error("weft: cannot connect to ~ts: permission denied; check the credentials of both nodes",
                                 [Peer]),
                    exit(Controller, connection_closed);
                _PeerLostOrNodeStopped -> exit(Controller, connection_closed)
            end;
        {error, {_, Text}} ->
            logger:error("weft: cannot connect to ~ts: ~ts", [Peer, Text])
    end.

%% After a restart, the peer's first answer may take its link to this node's previous incarnation, and be lost with it.
await_accept(Sender, Id) ->
    write(Sender, ?TAG(Id, ?CONNECT), []),
    receive accepted -> ok after ?CONNECT_RETRY_MS -> await_accept(Sender, Id) end.

handshake(Sender, {_, Id} = Key) ->
    receive
        {send, Packet} ->
            write(Sender, ?TAG(Id, ?DATA), [<<(iolist_size(Packet)):32>>, Packet]),
            handshake(Sender, Key);
        {read, Reader} ->
            gen_server:cast(weft_node, {dist, {read, Key, Reader}}),
            handshake(Sender, Key);
        {open_port, From} ->
            Port = case weft_node:call({dist_port, Key, Sender}) of {ok, Opened} -> Opened; _ -> exit(connection_closed) end,
            try link(Port) catch error:noproc -> exit(connection_closed) end,
            From ! {port, self(), Port},
            connected(Port, Key)
    end.

connected(Port, Key) ->
    receive
        {open_port, From} -> From ! {port, self(), Port};
        activate -> gen_server:cast(weft_node, {dist, {activate, Key}});
        tick -> try port_command(Port, [], [force]) catch error:badarg -> exit(connection_closed) end
    end,
    connected(Port, Key).

write(Sender, Tag, Data) ->
    case weft_node:send(Sender, Tag, Data, infinity) of
        ok -> ok;
        {error, _} -> exit(connection_closed)
    end.
