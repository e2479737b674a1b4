%% SPDX-License-Identifier: Apache-2.0
%% @private Maps socket options to a distribution connection. They are kept in the dictionary of the connection's process.
-module(weft_dist_options).

-export([init/2, check/1, set/2, get/1]).
-compile({no_auto_import, [get/1]}).

-include("weft_dist.hrl").

%% The first two add up to the limit of the port's queue, which holds two large batches. weft never delays a packet and always
%% probes its peer, which suits either value of the others.
-define(DEFAULTS, #{sndbuf => 376 bsl 10, high_watermark => 8 bsl 10, nodelay => true, delay_send => false, keepalive => true}).

%% Parameter is the kernel parameter that has the options of new connections.
-spec init(port(), inet_dist_listen_options | inet_dist_connect_options) -> ok.
init(Port, Parameter) ->
    put(?MODULE, ?DEFAULTS),
    _ = set(Port, [Option || Option <- application:get_env(kernel, Parameter, []), is_valid(Option)]),
    ok.

-spec check(list()) -> ok | {error, {badopts, list()}}.
check(Options) ->
    case [Option || Option <- Options, not is_valid(Option)] of
        [] -> lists:foreach(fun warn_once/1, [Key || Key <- proplists:get_keys(Options), not is_map_key(Key, ?DEFAULTS)]);
        Bad -> {error, {badopts, Bad}}
    end.

-spec set(port(), list()) -> ok | {error, {badopts, list()} | closed}.
set(Port, Options) ->
    case check(Options) of
        ok ->
            Values = maps:merge(erlang:get(?MODULE), maps:from_list([Option || {_, _} = Option <- Options])),
            put(?MODULE, Values),
            #{sndbuf := Buffer, high_watermark := Watermark} = Values,
            try port_control(Port, ?PORT_SET_LIMIT, <<(Buffer + Watermark):32>>) of
                _ -> ok
            catch
                error:badarg -> {error, closed}
            end;
        Error ->
            Error
    end.

-spec get(list()) -> {ok, [{atom(), term()}]}.
get(Keys) ->
    Values = case erlang:get(?MODULE) of undefined -> ?DEFAULTS; Set -> Set end,
    {ok, [{Key, Value} || Key <- Keys, #{Key := Value} <- [Values]]}.

is_valid({Key, _}) when Key =:= active; Key =:= deliver; Key =:= packet -> false;
is_valid({Key, Bytes}) when Key =:= sndbuf; Key =:= high_watermark ->
    is_integer(Bytes) andalso Bytes >= 0 andalso Bytes < 1 bsl 31;
is_valid({Key, Value}) when is_map_key(Key, ?DEFAULTS) -> is_boolean(Value);
is_valid(_) -> true.

%% An error would stop programs that tune the TCP carrier.
warn_once(Key) ->
    persistent_term:get({?MODULE, Key}, false) orelse begin
        persistent_term:put({?MODULE, Key}, true),
        logger:warning("weft: the socket option ~tw has no effect on this carrier", [Key])
    end.
