%% SPDX-License-Identifier: Apache-2.0
%% @private The functions of c_src/, which describes them.
-module(weft_nif).

-export([load/0, open_node/6, mark_stopping/1, close_node/1, set_peer/3, poll/2, set_active/2, close/1, open_channel/6,
         open_sender/3, send/3, open_port/2, open_stream/2, open_publisher/5, subscribe/7, subscribers/1, cache_open/3,
         cache_put/5, awaits_recorders/1, sync/2,
         cache_get/3, cancel_send/1, set_peer_timeout/2, abort_peer/1, hold_listener/2, ack/1, flush/2, replay/8, cursor/1,
         request/3, reply/2, time_left/1, start_call/1, open_poll_port/1, prepare_poll_port/1, port_events/1, deliver/1]).
-export_type([event/0, text/0]).
-compile({no_auto_import, [open_port/2]}).

-type text() :: binary() | undefined.
-type result(Value) :: {ok, Value} | weft:error().
-type event() :: {message, reference(), Peer :: binary(), Tag :: non_neg_integer(), binary()}
               | {topic, reference(), Topic :: binary(), binary()}
               | {missed, reference(), Topic :: binary(), pos_integer() | undefined}
               | {request, reference(), Peer :: binary(), Call :: reference(), binary()}
               | {reply, reference(), result(binary())}
               | {passive | resume, reference()}
               | {writable, pid()}
               | {closed, reference(), weft:reason()}.

-define(NIF, erlang:nif_error(not_loaded)).

%% Not an on_load function: in a release, distribution starts before those run.
-spec load() -> ok | weft:error().
load() ->
    case erlang:load_nif(filename:join(priv_dir(), "weft_nif"), 0) of
        ok -> ok;
        {error, {reload, _}} -> ok;
        {error, {_, Text}} -> {error, {enodev, unicode:characters_to_binary(Text)}}
    end.

%% A port that sends its packets through Sender. Only weft_node may call this.
-spec open_port(reference(), non_neg_integer()) -> result(port()).
open_port(Sender, Tag) -> spawn_driver(open_stream(Sender, Tag)).

%% The port that polls the node of Channel while weft_node sleeps. Only weft_node may call this, once.
-spec open_poll_port(reference()) -> result(port()).
open_poll_port(Channel) -> spawn_driver(prepare_poll_port(Channel)).

spawn_driver(Prepared) ->
    _ = erl_ddll:load_driver(priv_dir(), "weft_nif"), % refused once the first port has made the driver permanent
    case Prepared of
        ok ->
            try {ok, erlang:open_port({spawn_driver, "weft_nif"}, [binary])}
            catch error:Reason -> {error, {enodev, atom_to_binary(Reason)}}
            end;
        Error ->
            Error
    end.

priv_dir() -> filename:join(filename:dirname(filename:dirname(code:which(?MODULE))), "priv").

-spec open_node(text(), text(), text(), text(), text(), non_neg_integer()) -> result({reference(), binary(), binary()}).
open_node(_Name, _Listen, _Peers, _Security, _KeyFile, _PeerTimeoutMs) -> ?NIF.

-spec deliver(reference()) -> {IsPending :: boolean(), LostBytes :: non_neg_integer(), [event()]}.
deliver(_Node) -> ?NIF.

-spec mark_stopping(reference()) -> ok.
mark_stopping(_Node) -> ?NIF.

-spec close_node(reference()) -> ok | weft:error().
close_node(_Node) -> ?NIF.

-spec set_peer(reference(), binary(), binary()) -> ok | weft:error().
set_peer(_Node, _Name, _Addresses) -> ?NIF.

-spec set_peer_timeout(reference(), pos_integer()) -> ok | weft:error().
set_peer_timeout(_Node, _Ms) -> ?NIF.

-spec abort_peer(reference()) -> ok.
abort_peer(_Sender) -> ?NIF.

-spec hold_listener(reference(), integer()) -> result(binary()).
hold_listener(_Node, _Fd) -> ?NIF.

-spec prepare_poll_port(reference()) -> ok | weft:error().
prepare_poll_port(_Channel) -> ?NIF.

-spec port_events(reference()) -> [event()] | again.
port_events(_Node) -> ?NIF.

-spec poll(reference(), again | yield | sleep | delegate) ->
          {ok | again | non_neg_integer() | {delegate, pos_integer()}, [event()]}.
poll(_Node, _IfIdle) -> ?NIF.

-spec set_active(reference(), integer()) -> ok | weft:error().
set_active(_Handle, _Credit) -> ?NIF.

-spec close(reference()) -> ok | weft:error().
close(_Handle) -> ?NIF.

-spec open_channel(reference(), binary(), 0..3, pos_integer(), integer(), 0 | 1) -> result(reference()).
open_channel(_Node, _Name, _Priority, _MaxMessageBytes, _Credit, _Requests) -> ?NIF.

-spec open_sender(reference(), binary(), 0 | 1) -> result(reference()).
open_sender(_Channel, _Peer, _WaitForPeer) -> ?NIF.

-spec send(reference(), non_neg_integer(), [binary()]) -> ok | again | more | blocked | weft:error().
send(_Handle, _Tag, _Pieces) -> ?NIF.

-spec request(reference(), binary(), timeout()) -> result(reference()) | again.
request(_Sender, _Data, _Timeout) -> ?NIF.

-spec reply(reference(), binary() | atom()) -> ok | weft:error().
reply(_Call, _DataOrCode) -> ?NIF.

-spec time_left(reference()) -> result(timeout()).
time_left(_Call) -> ?NIF.

-spec start_call(reference()) -> ok | weft:error().
start_call(_Call) -> ?NIF.

-spec cancel_send(reference()) -> ok.
cancel_send(_Sender) -> ?NIF.

-spec open_stream(reference(), non_neg_integer()) -> ok | weft:error().
open_stream(_Sender, _Tag) -> ?NIF.

-spec open_publisher(reference(), binary(), 0 | 1, non_neg_integer(), non_neg_integer()) -> result(reference()).
open_publisher(_Node, _Topic, _HighPriority, _BlockLimitNs, _History) -> ?NIF.

-spec flush(reference(), reference() | undefined) -> {ok | weft:error(), [event()]}.
flush(_Node, _Publisher) -> ?NIF.

-spec sync(reference(), reference()) -> {ok | weft:error(), [event()]}.
sync(_Node, _Subscriber) -> ?NIF.

-spec subscribe(reference(), binary(), 0..2, non_neg_integer(), pos_integer(), 0 | 1, 0 | 1) -> result(reference()).
subscribe(_Node, _Pattern, _Policy, _History, _Depth, _ManualAck, _Required) -> ?NIF.

-spec ack(reference()) -> ok | weft:error().
ack(_Subscriber) -> ?NIF.

-spec replay(reference(), binary(), 0 | 1, non_neg_integer(), text(), non_neg_integer(), text(), 0 | 1) -> result(reference()).
replay(_Node, _Pattern, _Last, _SinceNs, _Cursor, _Recorder, _Recording, _UntilCaughtUp) -> ?NIF.

-spec cursor(reference()) -> result(binary()).
cursor(_Replay) -> ?NIF.

-spec awaits_recorders(reference()) -> boolean().
awaits_recorders(_Handle) -> ?NIF.

-spec subscribers(reference()) -> non_neg_integer().
subscribers(_Publisher) -> ?NIF.

-spec cache_open(text(), text(), timeout()) -> result(reference()).
cache_open(_Cluster, _Member, _Timeout) -> ?NIF.

-spec cache_put(reference(), iodata(), text(), 0 | 1, timeout()) -> result(binary()).
cache_put(_Cache, _Data, _Name, _Pin, _Timeout) -> ?NIF.

-spec cache_get(reference(), binary(), timeout()) -> result(binary()).
cache_get(_Cache, _IdOrName, _Timeout) -> ?NIF.
