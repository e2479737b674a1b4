%% SPDX-License-Identifier: Apache-2.0
%% @private Limits how many cache calls run at once. Each occupies a dirty I/O scheduler while it waits for weftd or
%% another host, and the VM needs those for files and for loading code.
-module(weft_cache_queue).
-behaviour(gen_server).

-export([run/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(SPARE_SCHEDULERS, 2).
-define(DIRECT_CALLS, 2).

%% A few calls run in their callers, which is faster. Direct counts them. A killed caller stays counted, which only sends
%% more calls to the queue.
-spec run(atomics:atomics_ref(), fun(() -> Result)) -> Result.
run(Direct, Call) ->
    case atomics:add_get(Direct, 1, 1) of
        Count when Count =< ?DIRECT_CALLS -> try Call() after atomics:sub(Direct, 1, 1) end;
        _ -> atomics:sub(Direct, 1, 1), enqueue(Call)
    end.

enqueue(Call) ->
    _ = is_pid(whereis(?MODULE)) orelse gen_server:start({local, ?MODULE}, ?MODULE, [], []),
    case gen_server:call(?MODULE, Call, infinity) of
        {raise, Reason} -> error(Reason);
        Result -> Result
    end.

%% The state is the number of free schedulers, and the calls that wait for one.
init([]) ->
    group_leader(whereis(init), self()), % it outlives the application that happens to use it first
    {ok, {max(1, erlang:system_info(dirty_io_schedulers) - ?SPARE_SCHEDULERS - ?DIRECT_CALLS), queue:new()}}.

handle_call(Call, From, {Free, Queue}) -> start_next(Free, queue:in({From, Call}, Queue)).

handle_cast(_, State) -> {noreply, State}.

handle_info({'DOWN', _, process, _, _}, {Free, Queue}) -> start_next(Free + 1, Queue);
%% Hibernating releases the binaries of past calls. It copies the queue, so it waits until that is empty.
handle_info(timeout, {_, Queue} = State) -> {noreply, State, case queue:is_empty(Queue) of true -> hibernate; false -> infinity end};
handle_info(_, State) -> {noreply, State, 0}.

%% A call has a process of its own, because killing its caller would not free the scheduler.
start_next(Free, Queue) ->
    case Free > 0 andalso queue:out(Queue) of
        {{value, {{Caller, _} = From, Call}}, Rest} ->
            Run = fun() -> try is_process_alive(Caller) andalso Call() catch error:Reason -> {raise, Reason} end end,
            _ = spawn_monitor(fun() -> gen_server:reply(From, Run()) end),
            start_next(Free - 1, Rest);
        _ ->
            {noreply, {Free, Queue}, 0}
    end.
