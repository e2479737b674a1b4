%% SPDX-License-Identifier: Apache-2.0
%% @private Sends requests and replies.
-module(weft_request).

-export([start/3, call/3, reply/2]).

-spec start(reference(), iodata(), timeout()) -> {ok, reference()} | weft:error().
start(Sender, Data, infinity) -> start_until(Sender, iolist_to_binary(Data), infinity);
start(Sender, Data, Ms) when is_integer(Ms), Ms >= 0 -> start_until(Sender, iolist_to_binary(Data), now_ms() + Ms).

%% The server starts it, so that it knows the owner before it can poll the reply.
start_until(Sender, Binary, Deadline) ->
    Caller = self(),
    Attempt = fun() -> weft_nif:request(Sender, Binary, time_left(Deadline)) end,
    case weft_node:call_running({open, fun(_) -> Attempt() end}) of
        again -> weft_node:wait({request, Sender}, fun() -> is_process_alive(Caller) andalso Attempt() end, time_left(Deadline));
        Result -> Result
    end.

-spec call(reference(), iodata(), timeout()) -> {ok, binary()} | weft:error().
call(Sender, Data, Timeout) ->
    Server = whereis(weft_node),
    case start(Sender, Data, Timeout) of
        {ok, Request} ->
            Monitor = monitor(process, case Server of undefined -> weft_node; _ -> Server end),
            receive
                {weft_reply, Request, Result} -> demonitor(Monitor, [flush]), Result;
                {'DOWN', Monitor, _, _, _} -> {error, {eclosed, <<"the weft node has stopped">>}}
            end;
        Error ->
            Error
    end.

-spec reply(reference(), binary() | atom()) -> ok | weft:error().
reply(Call, Answer) ->
    case weft_nif:reply(Call, Answer) of
        {error, {eclosed, _}} = Error ->
            Error;
        Result ->
            gen_server:cast(weft_node, {forget, Call}),
            Result
    end.

time_left(infinity) -> infinity;
time_left(Deadline) -> max(Deadline - now_ms(), 0).

now_ms() -> erlang:monotonic_time(millisecond).
