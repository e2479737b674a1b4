%% SPDX-License-Identifier: Apache-2.0
%% @private The sends and requests that wait for room, in a queue for each handle. Only the first of a queue is retried, so
%% the cost of waiting does not grow with the number of callers. It runs inside weft_node.
-module(weft_waiting).

-export([add/5, retry/1]).
-export_type([queues/0, key/0, attempt/0]).

-type key() :: {send | request, Handle :: reference()}.
%% `more' means that a large message is partly copied.
-type attempt() :: fun(() -> again | more | term()).
-type deadline() :: integer() | infinity. % monotonic time in microseconds
-type order() :: integer().
-type queue() :: {gb_trees:tree(order(), {gen_server:from(), attempt(), deadline()}), gb_sets:set({deadline(), order()})}.
-type queues() :: #{key() => queue()}. % none is empty

-define(TIMED_OUT, {error, {etimedout, <<"the receiver is not there or is behind; nothing was sent">>}}).

-spec add(key(), gen_server:from(), attempt(), deadline(), queues()) -> queues().
add(Key, From, Attempt, Deadline, Queues) ->
    {Calls, Deadlines} = maps:get(Key, Queues, {gb_trees:empty(), gb_sets:empty()}),
    Order = erlang:unique_integer([monotonic]),
    Queues#{Key => {gb_trees:insert(Order, {From, Attempt, Deadline}, Calls), gb_sets:insert({Deadline, Order}, Deadlines)}}.

%% Returns the calls that have ended, oldest first, with their results.
-spec retry(queues()) -> {[{gen_server:from(), term()}], queues()}.
retry(Queues) ->
    Retry = fun(Key, Queue, {Ended, Left}) ->
                {More, {Calls, _} = Rest} = retry(Key, {Ended, Queue}),
                {More, case gb_trees:is_empty(Calls) of true -> Left; false -> Left#{Key => Rest} end}
            end,
    {Reversed, Remaining} = maps:fold(Retry, {[], #{}}, Queues),
    {lists:reverse(Reversed), Remaining}.

retry({Kind, Handle} = Key, {_, {Calls, _}} = Progress) ->
    case gb_trees:is_empty(Calls) orelse gb_trees:smallest(Calls) of
        true ->
            Progress;
        {Order, {_, Attempt, Deadline}} ->
            case Attempt() of
                more ->
                    Progress;
                again ->
                    Now = erlang:monotonic_time(microsecond),
                    _ = Kind =:= send andalso Deadline =< Now andalso weft_nif:cancel_send(Handle),
                    expire(Now, Progress);
                Result ->
                    retry(Key, finish(Order, Result, Progress))
            end
    end.

expire(Now, {_, {_, Deadlines}} = Progress) ->
    case gb_sets:is_empty(Deadlines) orelse gb_sets:smallest(Deadlines) of
        {Deadline, Order} when Deadline =< Now -> expire(Now, finish(Order, ?TIMED_OUT, Progress));
        _ -> Progress
    end.

finish(Order, Result, {Ended, {Calls, Deadlines}}) ->
    {{From, _, Deadline}, Rest} = gb_trees:take(Order, Calls),
    {[{From, Result} | Ended], {Rest, gb_sets:delete({Deadline, Order}, Deadlines)}}.
