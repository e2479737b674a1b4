%% SPDX-License-Identifier: Apache-2.0
%% @doc Channels, requests, topics and the cache. See docs/bindings/erlang.md.
%%
%% A handle belongs to the process that opened it: that process gets its messages, and the handle closes when it exits. Any
%% process may use it. A bad argument raises an exception in the caller.
-module(weft).

-export([start/1, stop/0, name/0, peer_name/1, set_peer/2, close/1, set_active/2]).
-export([open_channel/2, open_sender/3, send/2, send/3, flush/1]).
-export([request/3, send_request/3, reply/2, reply_error/2, time_left/1, start_call/1]).
-export([open_publisher/1, open_publisher/2, publish/2, publish/3, flush/2, subscribers/1]).
-export([subscribe/2, sync/2, ack/1, replay/2, cursor/1]).
-export([cache_put/2, cache_get/2]).
-export_type([channel/0, sender/0, request/0, call/0, publisher/0, subscriber/0, priority/0, active/0, reason/0, error/0,
              message/0]).

-type channel() :: reference().
-type sender() :: reference().
-type request() :: reference().
-type call() :: reference().
-type publisher() :: reference().
-type subscriber() :: reference().
-type priority() :: urgent | high | normal | bulk.
-type active() :: true | non_neg_integer().
-type reason() :: {Code :: atom(), Text :: binary()}.
-type error() :: {error, reason()}.
-type message() :: {weft, channel(), Peer :: binary(), Data :: binary()}
                 | {weft_request, channel(), Peer :: binary(), call(), Data :: binary()}
                 | {weft_reply, request(), {ok, binary()} | error()}
                 | {weft_topic, subscriber(), Topic :: binary(), Data :: binary()}
                 | {weft_missed, subscriber(), Topic :: binary(), pos_integer() | undefined}
                 | {weft_passive, channel() | subscriber()}
                 | {weft_error, sender() | subscriber(), reason()}.

-define(MAX_MESSAGE_BYTES, (1 bsl 20)).
-define(HISTORY_MAX, 4096).
-define(HISTORY_NONE, 16#FFFFFFFF).
-define(NAME_MAX, 64).
-define(CACHE_TIMEOUT, 30000).

%% @doc Opens this VM's weft node. Other calls open it with the defaults if need be.
-spec start(#{name | listen | peers | security | key_file => iodata()}) -> ok | error().
start(Options) ->
    Keys = [name, listen, peers, security, key_file],
    check(Options, Keys),
    weft_node:start(maps:from_list([{Key, text(Key, Options)} || Key <- Keys])).

%% @doc Waits until accepted messages have reached their peers, and closes the node with all handles. An error says that
%% published messages may be lost.
-spec stop() -> ok | error().
stop() -> weft_node:stop().

%% @doc The name by which peers reach this VM.
-spec name() -> binary() | error().
name() -> weft_node:call(name).

%% @doc The weft name of an Erlang node: `a@host' is `a.host'.
-spec peer_name(node()) -> binary().
peer_name(Node) ->
    Full = atom_to_binary(Node),
    case << <<(name_char(Char))>> || <<Char>> <= Full >> of
        Name when byte_size(Name) =< ?NAME_MAX -> Name;
        <<Start:(?NAME_MAX - 32)/binary, _/binary>> -> <<Start/binary, (binary:encode_hex(erlang:md5(Full)))/binary>>
    end.

%% @doc Says where a peer on another host is, such as `"udp:10.0.0.2:7000"'.
-spec set_peer(node() | iodata(), iodata()) -> ok | error().
set_peer(Node, Addresses) when is_atom(Node) -> set_peer(peer_name(Node), Addresses);
set_peer(Name, Addresses) -> weft_node:call({set_peer, iolist_to_binary(Name), iolist_to_binary(Addresses)}).

%% @doc Closes a handle. A channel closes with its senders. An error says that a publisher's messages may be lost.
%% Closing a request cancels it, and closing a call answers it with `eclosed'.
%% Closing a publisher waits until named recordings have its messages.
-spec close(channel() | sender() | request() | call() | publisher() | subscriber()) -> ok | error().
close(Handle) -> weft_node:close(Handle).

%% @doc Lets N more messages through, or all.
-spec set_active(channel() | subscriber(), active()) -> ok | error().
set_active(Handle, Active) -> weft_nif:set_active(Handle, credit(Active)).

-spec open_channel(iodata(), #{priority => priority(), max_message_bytes => pos_integer(), active => active(),
                               requests => boolean()}) -> {ok, channel()} | error().
open_channel(Name, Options) ->
    check(Options, [priority, max_message_bytes, active, requests]),
    Priority = choice(priority, Options, normal, #{urgent => 0, high => 1, normal => 2, bulk => 3}),
    MaxBytes = maps:get(max_message_bytes, Options, ?MAX_MESSAGE_BYTES),
    Requests = flag(requests, Options),
    Open = fun(Node, Credit) -> weft_nif:open_channel(Node, iolist_to_binary(Name), Priority, MaxBytes, Credit, Requests) end,
    open_receiver(Open, Options).

%% @doc Opens a sender to the channel of the same name at a weft node or an Erlang node. It connects in the background,
%% but the caller waits while an Erlang node on another host is looked up.
-spec open_sender(channel(), node() | iodata(), #{wait_for_peer => boolean()}) -> {ok, sender()} | error().
open_sender(Channel, Node, Options) when is_atom(Node) ->
    case weft_node:locate_cached(Node) of
        {ok, _} -> open_sender(Channel, peer_name(Node), Options);
        Error -> Error
    end;
open_sender(Channel, Peer, Options) ->
    check(Options, [wait_for_peer]),
    Wait = flag(wait_for_peer, Options),
    weft_node:call_running({open, fun(_) -> weft_nif:open_sender(Channel, iolist_to_binary(Peer), Wait) end}).

-spec send(sender(), iodata()) -> ok | error().
send(Sender, Data) -> send(Sender, Data, infinity).

%% @doc Sends a copy. Under back-pressure the caller waits; after `etimedout' nothing has been sent.
-spec send(sender(), iodata(), timeout()) -> ok | error().
send(Sender, Data, Timeout) -> weft_node:send(Sender, 0, Data, Timeout).

%% @doc Sends a request and waits for its reply. The server learns of the timeout, and of an exit of the caller.
-spec request(sender(), iodata(), timeout()) -> {ok, binary()} | error().
request(Sender, Data, Timeout) -> weft_request:call(Sender, Data, Timeout).

%% @doc Like request/3, but the result comes as the message `{weft_reply, Request, Result}'.
-spec send_request(sender(), iodata(), timeout()) -> {ok, request()} | error().
send_request(Sender, Data, Timeout) -> weft_request:start(Sender, Data, Timeout).

-spec reply(call(), iodata()) -> ok | error().
reply(Call, Data) -> weft_request:reply(Call, iolist_to_binary(Data)).

%% @doc Answers with a weft error, such as `enoent'.
-spec reply_error(call(), atom()) -> ok | error().
reply_error(Call, Code) when is_atom(Code) -> weft_request:reply(Call, Code).

%% @doc The milliseconds for which the requester still waits. Once it has stopped, the error is `etimedout', `ecanceled' or
%% `epeerreset'. The call must be answered or closed in any case.
-spec time_left(call()) -> {ok, timeout()} | error().
time_left(Call) -> weft_nif:time_left(Call).

%% @doc Call it once, before you work on a request. After an error, skip the work: the requester no longer waits, or the
%% request is shed because the server is overloaded. The call has then been answered.
-spec start_call(call()) -> ok | error().
start_call(Call) ->
    case weft_nif:start_call(Call) of
        ok -> ok;
        {error, {Code, _}} = Error -> _ = reply_error(Call, Code), Error
    end.

%% @doc Waits until all that was sent on channels has reached its peers. An error other than `etimedout' reports a loss.
-spec flush(timeout()) -> ok | error().
flush(Timeout) -> weft_node:flush(undefined, Timeout).

-spec open_publisher(iodata()) -> {ok, publisher()} | error().
open_publisher(Topic) -> open_publisher(Topic, #{}).

-spec open_publisher(iodata(), #{high_priority => boolean(), block_limit => timeout(), history => non_neg_integer()}) ->
          {ok, publisher()} | error().
open_publisher(Topic, Options) ->
    check(Options, [high_priority, block_limit, history]),
    High = flag(high_priority, Options),
    LimitNs = case maps:get(block_limit, Options, infinity) of
                  infinity -> 0;
                  Ms when is_integer(Ms), Ms > 0 -> Ms * 1000000;
                  Other -> error({bad_option, {block_limit, Other}})
              end,
    History = case maps:get(history, Options, ?HISTORY_MAX) of 0 -> ?HISTORY_NONE; Count -> Count end,
    weft_node:call({open, fun(Node) -> weft_nif:open_publisher(Node, iolist_to_binary(Topic), High, LimitNs, History) end}).

%% @doc Waits until other programs' subscribers with the policy `block' have taken all messages.
-spec flush(publisher(), timeout()) -> ok | error().
flush(Publisher, Timeout) when is_reference(Publisher) -> weft_node:flush(Publisher, Timeout).

-spec publish(publisher(), iodata()) -> ok | error().
publish(Publisher, Data) -> send(Publisher, Data).

-spec publish(publisher(), iodata(), timeout()) -> ok | error().
publish(Publisher, Data, Timeout) -> send(Publisher, Data, Timeout).

%% @doc How many subscribers will get the next message.
-spec subscribers(publisher()) -> non_neg_integer().
subscribers(Publisher) -> weft_nif:subscribers(Publisher).

-spec subscribe(iodata(), #{policy => block | drop_oldest | latest, history | depth => non_neg_integer(),
                            manual_ack | required => boolean(), active => active()}) -> {ok, subscriber()} | error().
subscribe(Pattern, Options) ->
    check(Options, [policy, history, depth, manual_ack, required, active]),
    Policy = choice(policy, Options, block, #{block => 0, drop_oldest => 1, latest => 2}),
    {History, Depth} = {maps:get(history, Options, 0), maps:get(depth, Options, ?HISTORY_MAX)},
    {Manual, Required} = {flag(manual_ack, Options), flag(required, Options)},
    Open = fun(Node, _) -> weft_nif:subscribe(Node, iolist_to_binary(Pattern), Policy, History, Depth, Manual, Required) end,
    open_receiver(Open, Options).

%% @doc Waits until the subscription has taken effect at every publisher.
-spec sync(subscriber(), timeout()) -> ok | error().
sync(Subscriber, Timeout) when is_reference(Subscriber) -> weft_node:sync(Subscriber, Timeout).

%% @doc With `manual_ack': acknowledges all that has been sent to the owner.
-spec ack(subscriber()) -> ok | error().
ack(Subscriber) -> weft_nif:ack(Subscriber).

%% @doc Subscribes to recorded messages, and then live ones. A number as `since' is in nanoseconds since 1970.
-spec replay(iodata(), #{since => start | last | non_neg_integer(), cursor | recorder | recording => iodata(),
                         until_caught_up => boolean(), active => active()}) -> {ok, subscriber()} | error().
replay(Pattern, Options) ->
    check(Options, [since, cursor, recorder, recording, until_caught_up, active]),
    {Last, SinceNs} = case maps:get(since, Options, start) of
                          start -> {0, 0};
                          last -> {1, 0};
                          Ns when is_integer(Ns), Ns >= 0 -> {0, Ns};
                          Other -> error({bad_option, {since, Other}})
                      end,
    {Cursor, Recorder} = {text(cursor, Options), binary_to_integer(iolist_to_binary(maps:get(recorder, Options, "0")), 16)},
    {Recording, Until} = {text(recording, Options), flag(until_caught_up, Options)},
    Open = fun(Node, _) -> weft_nif:replay(Node, iolist_to_binary(Pattern), Last, SinceNs, Cursor, Recorder, Recording, Until) end,
    open_receiver(Open, Options).

%% @doc The option `cursor' that resumes a replay after all that has been sent to the owner.
-spec cursor(subscriber()) -> {ok, binary()} | error().
cursor(Replay) -> weft_nif:cursor(Replay).

%% @doc Stores a copy in this host's cache, and returns its id in hexadecimal.
-spec cache_put(iodata(), #{name | cluster | member => iodata(), pin => boolean(), timeout => timeout()}) ->
          {ok, binary()} | error().
cache_put(Data, Options) ->
    check(Options, [name, pin, cluster, member, timeout]),
    with_cache(fun(Cache, Timeout) -> weft_nif:cache_put(Cache, Data, text(name, Options), flag(pin, Options), Timeout) end,
               Options).

%% @doc Maps a blob, given its id or name, as a binary. Nothing is copied; garbage collection releases it.
-spec cache_get(iodata(), #{cluster | member => iodata(), timeout => timeout()}) -> {ok, binary()} | error().
cache_get(IdOrName, Options) ->
    check(Options, [cluster, member, timeout]),
    with_cache(fun(Cache, Timeout) -> weft_nif:cache_get(Cache, iolist_to_binary(IdOrName), Timeout) end, Options).

with_cache(Use, Options) ->
    Timeout = maps:get(timeout, Options, ?CACHE_TIMEOUT),
    Key = {?MODULE, text(cluster, Options), text(member, Options)},
    case persistent_term:get(Key, undefined) of
        undefined ->
            case global:trans({Key, self()}, fun() -> connect_cache(Key, Timeout) end, [node()]) of
                ok -> with_cache(Use, Options);
                Error -> Error
            end;
        {Cache, Direct} ->
            weft_cache_queue:run(Direct, fun() -> Use(Cache, Timeout) end)
    end.

connect_cache({_, Cluster, Member} = Key, Timeout) ->
    IsOpen = persistent_term:get(Key, undefined) =/= undefined,
    case IsOpen orelse weft_nif:load() of
        true -> ok;
        ok ->
            case weft_nif:cache_open(Cluster, Member, Timeout) of
                {ok, Cache} -> persistent_term:put(Key, {Cache, atomics:new(1, [])});
                Error -> Error
            end;
        Error -> Error
    end.

open_receiver(Open, Options) ->
    Credit = credit(maps:get(active, Options, true)),
    case weft_node:call({open, fun(Node) -> Open(Node, Credit) end}) of
        {ok, Handle} ->
            _ = weft_nif:set_active(Handle, Credit),
            {ok, Handle};
        Error ->
            Error
    end.

check(Options, Known) ->
    case maps:keys(maps:without(Known, Options)) of
        [] -> ok;
        [Key | _] -> error({bad_option, Key})
    end.

text(Key, Options) when is_map_key(Key, Options) -> iolist_to_binary(map_get(Key, Options));
text(_, _) -> undefined.

flag(Key, Options) -> choice(Key, Options, false, #{false => 0, true => 1}).

choice(Key, Options, Default, Choices) ->
    case maps:get(Key, Options, Default) of
        Value when is_map_key(Value, Choices) -> map_get(Value, Choices);
        Value -> error({bad_option, {Key, Value}})
    end.

credit(true) -> -1;
credit(Count) when is_integer(Count), Count >= 0, Count < 1 bsl 31 -> Count;
credit(Other) -> error({bad_option, {active, Other}}).

name_char($@) -> $.;
name_char(Char) when Char >= $a, Char =< $z; Char >= $A, Char =< $Z; Char >= $0, Char =< $9; Char == $.; Char == $_ -> Char;
name_char(_) -> $-.
