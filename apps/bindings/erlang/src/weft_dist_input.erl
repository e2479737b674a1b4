%% SPDX-License-Identifier: Apache-2.0
%% @private The receiving half of all distribution connections. It runs inside weft_node, which owns their ports, so a
%% packet goes from the poll straight through the port into the runtime.
-module(weft_dist_input).

-export([open/1, channel/1, open_port/3, resume/2, request/2, message/4]).
-export_type([state/0]).

-include("weft_dist.hrl").

-record(connection, {controller :: pid(),
                     sender :: reference() | undefined,
                     port :: port() | undefined,
                     active = false :: boolean(), % the runtime has taken the port over
                     closed = false :: boolean(), % by the peer; what is buffered is still read
                     reader :: pid() | undefined, % waits for a packet of the handshake
                     buffer = <<>> :: binary(),
                     %% More of the buffer's first packet, newest first. Appending each piece would copy the whole buffer.
                     pieces = [] :: [binary()],
                     pieces_bytes = 0 :: non_neg_integer()}).
-record(state, {channel :: reference(),
                acceptor :: pid() | undefined,
                connections = #{} :: #{key() => #connection{}},
                ports = #{} :: #{Sender :: reference() => port()}}).

-type key() :: {Peer :: binary(), Id :: non_neg_integer()}.
-opaque state() :: #state{}.

-spec open(reference()) -> {ok, state()} | weft:error().
open(Node) ->
    case weft_nif:open_channel(Node, ?CHANNEL, 2, ?MAX_MESSAGE_BYTES, -1, 0) of
        {ok, Channel} ->
            ok = weft_nif:set_active(Channel, -1),
            {ok, #state{channel = Channel}};
        Error ->
            Error
    end.

-spec channel(state()) -> reference().
channel(#state{channel = Channel}) -> Channel.

-spec open_port(key(), reference(), state()) -> {{ok, port()} | closed, state()}.
open_port({_, Id} = Key, Sender, #state{connections = Connections, ports = Ports} = State) ->
    case is_map_key(Key, Connections) andalso weft_nif:open_port(Sender, ?TAG(Id, ?DATA)) of
        {ok, Port} ->
            unlink(Port),
            _ = monitor(port, Port), % it may end before it has transmitted, so weft_node must poll
            {{ok, Port}, update(Key, fun(Connection) -> Connection#connection{sender = Sender, port = Port} end,
                                State#state{ports = Ports#{Sender => Port}})};
        _ ->
            {closed, State}
    end.

%% Tells a busy port that its queue has room again.
-spec resume(reference(), state()) -> ok.
resume(Sender, #state{ports = Ports}) ->
    _ = [try port_control(Port, ?PORT_RESUME, []) catch error:_ -> closed end || #{Sender := Port} <- [Ports]],
    ok.

-spec request({accept, pid()} | {add | read, key(), pid()} | {activate | close | remove, key()}, state()) -> state().
request({accept, Acceptor}, State) ->
    State#state{acceptor = Acceptor};
request({add, Key, Controller}, #state{connections = Connections} = State) ->
    _ = monitor(process, Controller, [{tag, {dist, {remove, Key}}}]),
    State#state{connections = Connections#{Key => #connection{controller = Controller}}};
request({read, Key, Reader}, State) ->
    update(Key, fun(Connection) -> Connection#connection{reader = Reader} end, State);
request({activate, Key}, State) ->
    update(Key, fun(Connection) -> Connection#connection{active = true} end, State);
request({close, Key}, State) ->
    update(Key, fun(#connection{controller = Controller} = Connection) ->
                    Controller ! closed,
                    Connection#connection{closed = true}
                end, State);
request({remove, Key}, #state{connections = Connections, ports = Ports} = State) ->
    case maps:take(Key, Connections) of
        {#connection{sender = Sender, port = Port}, Left} ->
            _ = is_port(Port) andalso exit(Port, connection_closed),
            State#state{connections = Left, ports = maps:remove(Sender, Ports)};
        error ->
            State
    end.

-spec message(binary(), non_neg_integer(), binary(), state()) -> state().
message(Peer, Tag, Data, #state{channel = Channel, acceptor = Acceptor, connections = Connections} = State) ->
    Key = {Peer, Tag bsr 2},
    case {Tag band 3, Connections} of
        {?DATA, #{Key := #connection{active = true, closed = false, buffer = <<>>, port = Port} = Connection}} ->
            case write_packets(Port, Data) of
                <<>> -> State;
                Rest -> State#state{connections = Connections#{Key := Connection#connection{buffer = Rest}}}
            end;
        {?DATA, _} ->
            update(Key, fun(Connection) -> append(Data, Connection) end, State);
        {?CLOSE, _} ->
            request({close, Key}, State);
        {?ACCEPT, #{Key := #connection{controller = Controller}}} ->
            Controller ! {accepted, Data},
            State;
        {?CONNECT, _} when not is_map_key(Key, Connections) ->
            request({add, Key, weft_dist_output:accept(Channel, Key, Acceptor)}, State);
        _ ->
            State
    end.

append(Data, #connection{buffer = <<Size:32, Start/binary>>, pieces = Pieces, pieces_bytes = Bytes} = Connection)
  when byte_size(Start) + Bytes + byte_size(Data) < Size ->
    Connection#connection{pieces = [Data | Pieces], pieces_bytes = Bytes + byte_size(Data)};
append(Data, #connection{buffer = Buffer, pieces = Pieces} = Connection) ->
    Connection#connection{buffer = iolist_to_binary([Buffer | lists:reverse(Pieces, [Data])]), pieces = [], pieces_bytes = 0}.

update(Key, Change, #state{connections = Connections} = State) ->
    case Connections of
        #{Key := Connection} -> State#state{connections = Connections#{Key := deliver(Change(Connection))}};
        #{} -> State
    end.

deliver(#connection{active = false, reader = Reader, buffer = <<Size:32, Packet:Size/binary, Rest/binary>>} = Connection)
  when is_pid(Reader) ->
    Reader ! {packet, Connection#connection.controller, Packet},
    Connection#connection{reader = undefined, buffer = Rest};
deliver(#connection{active = false, closed = true, reader = Reader} = Connection) when is_pid(Reader) ->
    Reader ! {closed, Connection#connection.controller},
    Connection#connection{reader = undefined};
deliver(#connection{active = false} = Connection) ->
    Connection;
deliver(#connection{closed = true, port = Port} = Connection) ->
    Drained = deliver(Connection#connection{closed = false}),
    exit(Port, connection_closed), % from this process, so that it follows the packets
    Drained;
deliver(#connection{port = Port, buffer = Buffer} = Connection) ->
    Connection#connection{buffer = write_packets(Port, Buffer)}.

%% Returns the start of an incomplete packet.
write_packets(Port, Buffer) ->
    case whole_packets(Buffer, 0) of
        0 ->
            Buffer;
        Bytes ->
            {Packets, Rest} = split_binary(Buffer, Bytes),
            %% A closed port takes its controller with it.
            _ = try port_command(Port, Packets, [force]) catch error:_ -> closed end,
            case Rest of <<>> -> <<>>; _ -> Rest end
    end.

whole_packets(<<Size:32, _:Size/binary, Rest/binary>>, Bytes) -> whole_packets(Rest, Bytes + 4 + Size);
whole_packets(_, Bytes) -> Bytes.
