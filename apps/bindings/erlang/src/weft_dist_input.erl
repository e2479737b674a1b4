%% SPDX-License-Identifier: Apache-2.0
%% @private The receiving half of all distribution connections. It runs inside weft_node, which is their input handler, so a
%% packet goes from the poll straight into the runtime.
-module(weft_dist_input).

-export([open/1, channel/1, request/2, message/4]).
-export_type([state/0]).

-include("weft_dist.hrl").

-record(connection, {controller :: pid(),
                     handle :: erlang:dist_handle() | undefined, % once the handshake is complete
                     reader :: pid() | undefined,                % waits for a packet of the handshake
                     buffer = <<>> :: binary()}).
-record(state, {channel :: reference(),
                acceptor :: pid() | undefined,
                connections = #{} :: #{key() => #connection{}}}).

-type key() :: {Peer :: binary(), Id :: non_neg_integer()}.
-opaque state() :: #state{}.

-spec open(reference()) -> {ok, state()} | weft:error().
open(Node) ->
    case weft_nif:open_channel(Node, ?CHANNEL, 2, ?MAX_MESSAGE_BYTES, -1) of
        {ok, Channel} ->
            ok = weft_nif:set_active(Channel, -1),
            {ok, #state{channel = Channel}};
        Error ->
            Error
    end.

-spec channel(state()) -> reference().
channel(#state{channel = Channel}) -> Channel.

-spec request({accept, pid()} | {add | read, key(), pid()} | {activate, key(), erlang:dist_handle()} | {remove, key()},
              state()) -> state().
request({accept, Acceptor}, State) ->
    State#state{acceptor = Acceptor};
request({add, Key, Controller}, #state{connections = Connections} = State) ->
    _ = monitor(process, Controller, [{tag, {dist, {remove, Key}}}]),
    State#state{connections = Connections#{Key => #connection{controller = Controller}}};
request({read, Key, Reader}, State) ->
    update(Key, fun(Connection) -> Connection#connection{reader = Reader} end, State);
request({activate, Key, Handle}, State) ->
    update(Key, fun(Connection) -> Connection#connection{handle = Handle} end, State);
request({remove, Key}, #state{connections = Connections} = State) ->
    State#state{connections = maps:remove(Key, Connections)}.

-spec message(binary(), non_neg_integer(), binary(), state()) -> state().
message(Peer, Tag, Data, #state{channel = Channel, acceptor = Acceptor, connections = Connections} = State) ->
    Key = {Peer, Tag bsr 2},
    case {Tag band 3, Connections} of
        {?DATA, _} ->
            update(Key, fun(#connection{buffer = <<>>} = Connection) -> Connection#connection{buffer = Data};
                           (#connection{buffer = Old} = Connection) ->
                                Connection#connection{buffer = <<Old/binary, Data/binary>>}
                        end, State);
        {?CLOSE, #{Key := #connection{controller = Controller}}} ->
            exit(Controller, connection_closed),
            State;
        {?ACCEPT, #{Key := #connection{controller = Controller}}} ->
            Controller ! accepted,
            State;
        {?CONNECT, _} when not is_map_key(Key, Connections) ->
            request({add, Key, weft_dist_output:accept(Channel, Key, Acceptor)}, State);
        _ ->
            State
    end.

update(Key, Change, #state{connections = Connections} = State) ->
    case Connections of
        #{Key := Connection} -> State#state{connections = Connections#{Key := deliver(Change(Connection))}};
        #{} -> State
    end.

deliver(#connection{handle = undefined, reader = Reader, buffer = <<Size:32, Packet:Size/binary, Rest/binary>>} = Connection)
  when is_pid(Reader) ->
    Reader ! {packet, Connection#connection.controller, Packet},
    Connection#connection{reader = undefined, buffer = Rest};
deliver(#connection{handle = undefined} = Connection) ->
    Connection;
deliver(#connection{handle = Handle, buffer = Buffer} = Connection) ->
    try
        Connection#connection{buffer = put_packets(Handle, Buffer)}
    catch
        error:_ -> % the runtime has dropped the connection
            exit(Connection#connection.controller, connection_closed),
            Connection#connection{buffer = <<>>}
    end.

put_packets(Handle, <<Size:32, Packet:Size/binary, Rest/binary>>) ->
    erlang:dist_ctrl_put_data(Handle, Packet),
    put_packets(Handle, Rest);
put_packets(_, <<>>) ->
    <<>>;
put_packets(_, Rest) ->
    Rest.
