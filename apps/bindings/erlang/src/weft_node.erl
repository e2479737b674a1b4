%% SPDX-License-Identifier: Apache-2.0
%% @private The process that owns this VM's weft node. It polls the worker, hands messages to the owners of handles, closes
%% the handles of owners that exit, and retries sends and requests that met back-pressure while their callers wait.
%% It spins only for the module weft. For distribution it sleeps at once, and the ports poll (c_src/port_poll.c).
-module(weft_node).
-behaviour(gen_server).

-export([start/1, stop/0, stop_or_linger/1, call/1, call_running/1, call_running/2]).
-export([close/1, flush/2, sync/2, send/4, wait/3, locate/1, locate_cached/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, handle_continue/2, terminate/2]).

-include("weft_dist.hrl").

%% How long it polls after the last work before it sleeps. Waking up can take longer than the short time, so two nodes that
%% have slept once would sleep between all their messages. It takes the long time whenever that would have avoided a sleep.
-define(SPIN_US, 50).
-define(LONG_SPIN_US, 500).
%% How often waiting sends are retried when nothing else happens.
-define(RETRY_MS, 2).
-define(SILENT_CACHE_US, 60000000).
-define(TICK_TIME_CHECK_MS, 10000).
-define(STOP_FLUSH_US, 100000). % how long distribution waits for its peers before the node lingers
-define(LINGER_CHECK_MS, 100).

-define(STOPPED, {error, {eclosed, <<"the weft node has stopped">>}}).

-record(state, {node :: reference(),
                name :: binary(),
                address :: binary(), % on the first network
                listen :: weft_nif:text(),
                settings :: term(), % all that the node was opened with
                linger :: {Timer :: reference(), DeadlineUs :: integer()} | undefined, % see weft_linger
                known_peers :: [binary()], % those whose addresses the user gave
                silent = #{} :: #{binary() => ExpiresUs :: integer()}, % peers whose hosts did not answer a lookup
                owners = #{} :: #{reference() => {pid(), Monitor :: reference()}},
                dist_senders = #{} :: #{reference() => []}, % those handles that belong to distribution
                waiting = #{} :: weft_waiting:queues(),
                dist :: weft_dist_input:state() | undefined,
                poll_port :: port() | undefined, % opens with the first connection
                delegated = false :: boolean(), % the last poll has resumed that port, so no further one is due
                default_address :: binary(), % has the port at which a node is expected if its host names none
                exit_listener :: binary() | false,
                pacer :: pid(),
                pacing = false :: boolean(), % the pacer has yet to answer
                spin_us = ?SPIN_US :: pos_integer(),
                last_work_us :: integer()}).

-spec start(#{atom() => weft_nif:text()}) -> ok | weft:error().
start(Options) ->
    case weft_linger:resume(settings(Options)) orelse gen_server:start({local, ?MODULE}, ?MODULE, Options, []) of
        true -> ok;
        {ok, _} -> ok;
        {error, {already_started, _}} -> {error, {eexist, <<"this VM's weft node is open already">>}};
        {error, {shutdown, Reason}} -> {error, Reason};
        {error, Crash} -> error(Crash)
    end.

-spec stop() -> ok | weft:error().
stop() ->
    try gen_server:call(?MODULE, stop, infinity) catch exit:{Reason, _} when Reason =:= noproc; Reason =:= normal -> ok end.

%% Lingers if a peer has yet to take its messages. After the timeout the node goes on closing, and the next one waits for it.
-spec stop_or_linger(timeout()) -> ok.
stop_or_linger(Timeout) ->
    try gen_server:call(?MODULE, stop_or_linger, Timeout) of _ -> ok catch exit:{_, {gen_server, call, _}} -> ok end.

%% Opens the node first if need be.
-spec call(term()) -> term().
call(Request) ->
    case is_pid(whereis(?MODULE)) orelse start(default_options()) of
        {error, {Code, _}} = Error when Code =/= eexist -> Error;
        _ -> call_running(Request)
    end.

-spec close(reference()) -> ok | weft:error().
close(Handle) ->
    case weft_nif:awaits_recorders(Handle) of
        true ->
            _ = flush(Handle, ?RETRY_MS), % closing reports a loss
            close(Handle);
        false ->
            gen_server:cast(?MODULE, {forget, Handle}),
            weft_nif:close(Handle)
    end.

-spec flush(reference() | undefined, timeout()) -> ok | weft:error().
flush(Publisher, Timeout) -> repeat({flush, Publisher}, Timeout).

-spec sync(reference(), timeout()) -> ok | weft:error().
sync(Subscriber, Timeout) -> repeat({sync, Subscriber}, Timeout).

repeat(Request, infinity) -> repeat_until(Request, infinity);
repeat(Request, Timeout) when is_integer(Timeout), Timeout >= 0 -> repeat_until(Request, now_us() + 1000 * Timeout).

repeat_until(Request, Deadline) ->
    case call_running(Request) of
        {error, {etimedout, _}} = Error ->
            case now_us() < Deadline of
                true -> timer:sleep(?RETRY_MS), repeat_until(Request, Deadline);
                false -> Error
            end;
        Result ->
            Result
    end.

-spec send(reference(), non_neg_integer(), iodata(), timeout()) -> ok | weft:error().
send(Handle, Tag, Data, Timeout) when Timeout =:= infinity; is_integer(Timeout), Timeout >= 0 ->
    Pieces = erlang:iolist_to_iovec(Data),
    case weft_nif:send(Handle, Tag, Pieces) of
        again -> wait({send, Handle}, fun() -> weft_nif:send(Handle, Tag, Pieces) end, Timeout);
        Result -> Result
    end.

%% Has the server repeat an attempt that has returned `again'. The caller owns a handle that it returns.
-spec wait(weft_waiting:key(), weft_waiting:attempt(), timeout()) -> ok | {ok, reference()} | weft:error().
wait(Key, Attempt, infinity) -> call_running({wait, Key, Attempt, infinity});
wait(Key, Attempt, Timeout) -> call_running({wait, Key, Attempt, now_us() + 1000 * Timeout}).

%% Looks up an Erlang node on another host, unless the user gave its address.
-spec locate(node()) -> {ok, known | found | absent | silent} | weft:error().
locate(Node) ->
    Name = weft:peer_name(Node),
    Host = weft_dist:host(Node),
    case lists:member($@, atom_to_list(Node)) andalso call_running({default_address, Name, Host}) of
        {ok, Default} ->
            {Outcome, Address} = weft_port_mapper:lookup({Name, Host}, Default),
            case call_running({located, Name, Address, Outcome}) of ok -> {ok, Outcome}; Error -> Error end;
        false -> {ok, known};
        Error -> Error
    end.

%% Does not wait again for a host that has just failed to answer.
-spec locate_cached(node()) -> {ok, known | found | absent | silent} | weft:error().
locate_cached(Node) ->
    case call({is_silent, weft:peer_name(Node)}) of true -> {ok, silent}; _ -> locate(Node) end.

%% For work that may outlast the node. Opening it again would keep distribution from starting under another name.
-spec call_running(term()) -> term().
call_running(Request) -> call_running(?MODULE, Request).

-spec call_running(pid() | atom(), term()) -> term().
call_running(Server, Request) ->
    try gen_server:call(Server, Request, infinity) of
        {raise, Reason} -> error(Reason);
        Reply -> Reply
    catch
        exit:{_, {gen_server, call, _}} -> ?STOPPED
    end.

default_options() when node() =:= nonode@nohost -> #{};
default_options() -> #{name => weft:peer_name(node())}.

settings(Options) ->
    {Options, weft_dist_config:listen(Options), lists:sort([Variable || "WEFT_" ++ Variable <- os:getenv()])}.

init(Options) ->
    %% The node outlives the application that happens to use it first.
    group_leader(whereis(init), self()),
    process_flag(message_queue_data, off_heap),
    process_flag(priority, max),
    [Name, Peers, Security, KeyFile] = [maps:get(Key, Options, undefined) || Key <- [name, peers, security, key_file]],
    TimeoutMs = weft_dist_config:peer_timeout_ms(),
    OpenAs = fun(As, Listen) -> weft_nif:open_node(As, Listen, Peers, Security, KeyFile, TimeoutMs) end,
    Lingering = weft_linger:list(),
    Open = fun(Listen) -> weft_linger:open(OpenAs, Name, Listen, Lingering) end,
    [Preferred | _] = Listens = weft_dist_config:listen(Options),
    Result = case weft_nif:load() of ok -> open_first(Open, weft_linger:free_first(Listens, Name, Lingering)); Error -> Error end,
    opened(Result, Peers, Preferred, settings(Options)).

open_first(Open, [Listen | Others]) ->
    case Open(Listen) of
        {error, {eaddrinuse, _}} when hd(Others) =/= undefined ->
            open_first(Open, Others);
        {error, {_, Text}} = Error ->
            case lists:member(undefined, Others) andalso Open(undefined) of
                {ok, Local} -> logger:warning("weft: this node reaches only its own host: ~ts", [Text]), {ok, Local, undefined};
                _ -> Error
            end;
        {ok, Opened} ->
            {ok, Opened, Listen}
    end.

opened({error, Reason}, _, _, _) ->
    {stop, {shutdown, Reason}};
opened(Result, undefined, Preferred, Settings) ->
    opened(Result, unicode:characters_to_binary(os:getenv("WEFT_PEERS", "")), Preferred, Settings);
opened({ok, {Node, Name, Address}, Listen}, Peers, Preferred, Settings) ->
    Server = self(),
    Pacer = spawn(fun() -> pace(Server, monitor(process, Server), Node) end),
    _ = weft_dist_config:is_carrier() andalso weft_port_mapper:start(Name, Address),
    ExitListener = weft_dist_config:is_carrier() andalso weft_dist_exit:listen(Node, Address),
    _ = [spawn(fun() -> follow_tick_time(monitor(process, Server), Node, Ms) end)
         || Ms <- [weft_dist_config:peer_timeout_ms()], Ms > 0],
    Known = [string:trim(hd(string:split(Entry, "="))) || Entry <- string:split(Peers, ",", all)],
    {ok, #state{node = Node, name = Name, address = Address, settings = Settings, known_peers = Known, last_work_us = now_us(),
                listen = Listen, default_address = default_address(Preferred, Address), pacer = Pacer,
                exit_listener = ExitListener},
     {continue, poll}}.

default_address(undefined, Address) ->
    Address;
default_address(Listen, Address) ->
    First = string:trim(hd(binary:split(Listen, <<",">>))),
    case weft_port_mapper:split(First) of
        {_, _, Port} when Port =/= <<"0">> -> First;
        _ -> Address
    end.

%% net_kernel does not announce a new tick time. It calls the server, so another process has to ask it.
follow_tick_time(Monitor, Node, TimeoutMs) ->
    receive
        {'DOWN', Monitor, _, _, _} -> ok
    after ?TICK_TIME_CHECK_MS ->
        Ms = max(TimeoutMs, weft_dist_config:current_tick_limit_ms()),
        _ = Ms > TimeoutMs andalso weft_nif:set_peer_timeout(Node, Ms),
        follow_tick_time(Monitor, Node, Ms)
    end.

%% At normal priority, the pacer answers once the processes ahead of it have run. It also frees the name of a killed server.
pace(Server, Monitor, Node) ->
    receive
        pace -> Server ! paced, pace(Server, Monitor, Node);
        {'DOWN', Monitor, _, _, _} -> weft_nif:close_node(Node)
    end.

handle_call({wait, Key, Attempt, Deadline}, From, #state{waiting = Waiting} = State) ->
    {noreply, retry(State#state{waiting = weft_waiting:add(Key, From, Attempt, Deadline, Waiting)}), {continue, poll}};
handle_call(stop, _, State) ->
    {stop, normal, close_node(State), State};
handle_call(stop_or_linger, From, #state{name = Name, owners = Owners, dist_senders = DistSenders} = State) ->
    case deliver_until(now_us() + ?STOP_FLUSH_US, State) of
        {false, Next} ->
            handle_call(stop, From, Next);
        {true, Next} ->
            true = rename(weft_linger:registered_name(Name)),
            Closed = lists:foldl(fun close_unused/2, Next, maps:keys(Owners) -- maps:keys(DistSenders)),
            {reply, ok, linger(now_us() + 1000 * weft_dist_config:tick_limit_ms(), Closed), {continue, poll}}
    end;
handle_call(evict, From, #state{linger = {_, _}} = State) ->
    mark_stopping(State),
    gen_server:reply(From, true),
    {stop, normal, State};
handle_call(Request, {Caller, _}, State) ->
    {Reply, Next} = try request(Request, Caller, State) catch error:Reason -> {{raise, Reason}, State} end,
    {reply, Reply, Next, {continue, poll}}.

request({resume, Settings}, _, #state{linger = {_, _}, settings = Settings} = State) ->
    case rename(?MODULE) of true -> {true, State#state{linger = undefined}}; false -> {false, State} end;
request(Request, _, State) when Request =:= evict; element(1, Request) =:= resume ->
    {false, State};
request(addresses, _, #state{name = Name, address = Address, listen = Listen} = State) ->
    {{Name, [Address, Listen]}, State};
request({dist_sender, Channel, Peer}, Caller, #state{dist_senders = DistSenders, linger = Linger} = State) ->
    Verdict = case Linger of undefined -> ok; _ -> refuse end,
    case weft_nif:open_sender(Channel, Peer, 0) of
        {ok, Sender} -> {{Verdict, Sender}, own(Sender, Caller, State#state{dist_senders = DistSenders#{Sender => []}})};
        Error -> {Error, State}
    end;
request(_, _, #state{linger = {_, _}} = State) ->
    {?STOPPED, State};
request(name, _, State) ->
    {State#state.name, State};
request({open, Open}, Caller, #state{node = Node} = State) ->
    case Open(Node) of
        {ok, Handle} -> {{ok, Handle}, own(Handle, Caller, State)};
        Error -> {Error, State}
    end;
request({flush, Publisher}, _, State) ->
    {Result, Events} = weft_nif:flush(State#state.node, Publisher),
    {Result, lists:foldl(fun event/2, State, Events)};
request({sync, Subscriber}, _, State) ->
    {Result, Events} = weft_nif:sync(State#state.node, Subscriber),
    {Result, lists:foldl(fun event/2, State, Events)};
request({set_peer, Name, Addresses}, _, #state{node = Node, known_peers = Known} = State) ->
    case weft_nif:set_peer(Node, Name, Addresses) of
        ok -> {ok, State#state{known_peers = lists:usort([Name | Known])}};
        Error -> {Error, State}
    end;
request(exit_listener, _, State) ->
    {State#state.exit_listener, State};
request(has_network, _, State) ->
    {State#state.address =/= <<>>, State};
request({default_address, Name, Host}, _, #state{default_address = Address, known_peers = Known} = State) ->
    IsKnown = Host =:= weft_dist:host(node()) orelse lists:member(Name, Known),
    {not IsKnown andalso weft_port_mapper:split(Address) =/= error andalso {ok, Address}, State};
request({located, Name, Address, Outcome}, _, #state{node = Node, silent = Silent} = State) ->
    Now = now_us(),
    Expiry = case Outcome of silent -> Now + ?SILENT_CACHE_US; _ -> Now end,
    Unexpired = maps:filter(fun(_, Until) -> Until > Now end, Silent#{Name => Expiry}),
    {weft_nif:set_peer(Node, Name, Address), State#state{silent = Unexpired}};
request({is_silent, Name}, _, #state{silent = Silent} = State) ->
    Now = now_us(),
    {maps:get(Name, Silent, Now) > Now, State};
request({dist_port, _, _} = Request, Caller, #state{dist = Dist, poll_port = undefined} = State) when Dist =/= undefined ->
    case weft_nif:open_poll_port(weft_dist_input:channel(Dist)) of
        {ok, Port} -> request(Request, Caller, State#state{poll_port = Port});
        Error -> {Error, State}
    end;
request({dist_port, Key, Sender}, _, #state{dist = Dist} = State) when Dist =/= undefined ->
    {Result, Next} = weft_dist_input:open_port(Key, Sender, Dist),
    {Result, State#state{dist = Next}};
request({dist_channel, _} = Request, Caller, #state{dist = undefined} = State) ->
    case weft_dist_input:open(State#state.node) of
        {ok, Dist} -> request(Request, Caller, State#state{dist = Dist});
        Error -> {Error, State}
    end;
request({dist_channel, undefined}, _, #state{dist = Dist} = State) ->
    {{ok, weft_dist_input:channel(Dist)}, State};
request({dist_channel, Acceptor}, _, #state{dist = Dist} = State) ->
    {{ok, weft_dist_input:channel(Dist)}, State#state{dist = weft_dist_input:request({accept, Acceptor}, Dist)}}.

handle_cast({forget, Handle}, State) ->
    {noreply, forget(Handle, State), {continue, poll}};
handle_cast({dist, Request}, #state{dist = Dist} = State) when Dist =/= undefined ->
    {noreply, State#state{dist = weft_dist_input:request(Request, Dist)}, {continue, poll}};
handle_cast({abort_peer, Sender}, State) ->
    ok = weft_nif:abort_peer(Sender),
    {noreply, State, {continue, poll}};
handle_cast(_, State) ->
    {noreply, State, {continue, poll}}.

handle_info({{owner_down, Handle}, _, _, _, _}, State) ->
    {noreply, close_unused(Handle, State), {continue, poll}};
%% A connection keeps its sender until it has sent what its port had queued.
handle_info({timeout, Timer, linger}, #state{linger = {Timer, DeadlineUs}} = State) ->
    {IsPending, Next} = deliver_until(now_us(), State),
    case (IsPending orelse map_size(Next#state.dist_senders) > 0) andalso now_us() < DeadlineUs of
        true -> {noreply, linger(DeadlineUs, Next), {continue, poll}};
        false -> {stop, normal, Next}
    end;
handle_info({{dist, Request}, _, _, _, _}, State) ->
    handle_cast({dist, Request}, State);
handle_info(poll, State) ->
    handle_continue(poll, worked(now_us(), State));
%% Any message cancels the timeout. So if a poll is due, as after one that found the worker locked, the last clause applies.
handle_info(port_events, #state{delegated = true} = State) ->
    case weft_nif:port_events(State#state.node) of
        [_ | _] = Events ->
            Next = lists:foldl(fun event/2, State, Events),
            case should_spin(Events, State) of
                true -> handle_info(poll, Next);
                false -> {noreply, Next} % a port has polled last, and has set the timer
            end;
        _ ->
            handle_continue(poll, State)
    end;
handle_info(paced, State) ->
    handle_continue(poll, State#state{pacing = false});
handle_info(_TimeoutOrWakeUp, State) ->
    handle_continue(poll, State).

handle_continue(poll, #state{node = Node, last_work_us = Last, spin_us = SpinUs} = State) ->
    Now = now_us(),
    %% A send disarms the worker, so the last retry comes before the poll that arms it.
    {IfIdle, Retried} = if
                            Now - Last > SpinUs -> {sleep_mode(State), retry(State)};
                            Now - Last > ?SPIN_US -> {yield_if_alone(), State};
                            true -> {again, State}
                        end,
    {Outcome, Events} = weft_nif:poll(Node, IfIdle),
    Next = lists:foldl(fun event/2, Retried#state{delegated = is_tuple(Outcome)}, Events),
    case Outcome of
        ok ->
            spin(retry(case should_spin(Events, Next) of true -> worked(Now, Next); false -> Next end));
        {delegate, SleepMs} ->
            _ = port_control(Next#state.poll_port, ?PORT_RESUME, []),
            {noreply, Next, SleepMs};
        _ when Outcome =:= again; Outcome =:= 0 ->
            spin(Next);
        SleepMs ->
            {noreply, Next, if map_size(Next#state.waiting) > 0 -> min(SleepMs, ?RETRY_MS); true -> SleepMs end}
    end.

%% Ports do not retry waiting sends, and DPDK has no descriptor that would wake them.
sleep_mode(#state{address = <<"dpdk:", _/binary>>}) -> sleep;
sleep_mode(#state{poll_port = Port, waiting = Waiting}) when is_port(Port), map_size(Waiting) =:= 0 -> delegate;
sleep_mode(_) -> sleep.

should_spin(Events, #state{dist = Dist} = State) ->
    sleep_mode(State) =:= sleep orelse lists:any(fun({message, Channel, _, _, _}) -> Channel =/= weft_dist_input:channel(Dist);
                                                    (Event) -> not lists:member(element(1, Event), [resume, writable])
                                                 end, Events).

%% The peer may be waiting for this CPU.
yield_if_alone() -> case erlang:statistics(total_run_queue_lengths) of 0 -> yield; _ -> again end.

%% Idle time counts from the end of the work, which may itself have taken longer than the spin.
worked(StartUs, #state{last_work_us = Last} = State) ->
    SpinUs = if
                 StartUs - Last > ?LONG_SPIN_US -> ?SPIN_US;
                 StartUs - Last > ?SPIN_US -> ?LONG_SPIN_US;
                 true -> State#state.spin_us
             end,
    State#state{last_work_us = now_us(), spin_us = SpinUs}.

%% Yielding at this priority would starve other processes, and at theirs it would queue behind all of them. So they get one
%% turn each or a millisecond, whichever is shorter.
spin(#state{pacing = true} = State) ->
    {noreply, State, 1};
spin(State) ->
    case erlang:statistics(total_run_queue_lengths) of
        0 ->
            erlang:yield(),
            {noreply, State, 0};
        _ ->
            State#state.pacer ! pace,
            spin(State#state{pacing = true})
    end.

terminate(_, State) -> close_node(State).

close_node(State) ->
    mark_stopping(State),
    weft_nif:close_node(State#state.node).

mark_stopping(State) ->
    ok = weft_nif:mark_stopping(State#state.node),
    _ = [unregister(Name) || {registered_name, Name} <- [process_info(self(), registered_name)]],
    ok.

%% Returns whether messages are still pending. A loss before the node lingers has shown as a nodedown.
deliver_until(DeadlineUs, #state{node = Node, linger = Linger} = State) ->
    {IsPending, LostBytes, Events} = weft_nif:deliver(Node),
    _ = LostBytes > 0 andalso Linger =/= undefined
        andalso logger:warning("weft: up to ~b bytes that were sent before distribution stopped may be lost", [LostBytes]),
    Next = lists:foldl(fun event/2, State, Events),
    case IsPending andalso now_us() < DeadlineUs of
        true -> receive after 1 -> deliver_until(DeadlineUs, Next) end;
        false -> {IsPending, Next}
    end.

linger(DeadlineUs, State) -> State#state{linger = {erlang:start_timer(?LINGER_CHECK_MS, self(), linger), DeadlineUs}}.

rename(New) ->
    {registered_name, Old} = process_info(self(), registered_name),
    unregister(Old),
    try register(New, self()) catch error:badarg -> not register(Old, self()) end.

event({message, Channel, Peer, Tag, Data}, #state{dist = Dist} = State) ->
    case Dist =/= undefined andalso weft_dist_input:channel(Dist) of
        Channel -> State#state{dist = weft_dist_input:message(Peer, Tag, Data, Dist)};
        _ -> notify(Channel, {weft, Channel, Peer, Data}, State)
    end;
event({resume, Sender}, #state{dist = Dist} = State) when Dist =/= undefined ->
    weft_dist_input:resume(Sender, Dist),
    State;
event({writable, Writer}, State) ->
    Writer ! writable,
    State;
event({request, Channel, Peer, Call, Data}, #state{owners = Owners} = State) ->
    case Owners of
        #{Channel := {Owner, _}} -> notify(Call, {weft_request, Channel, Peer, Call, Data}, own(Call, Owner, State));
        #{} -> _ = weft_nif:close(Call), State
    end;
event({reply, Request, Result}, State) -> forget(Request, notify(Request, {weft_reply, Request, Result}, State));
event({topic, Handle, Topic, Data}, State) -> notify(Handle, {weft_topic, Handle, Topic, Data}, State);
event({missed, Handle, Topic, Count}, State) -> notify(Handle, {weft_missed, Handle, Topic, Count}, State);
event({passive, Handle}, State) -> notify(Handle, {weft_passive, Handle}, State);
event({closed, Handle, Reason}, State) -> notify(Handle, {weft_error, Handle, Reason}, State).

own(Handle, Owner, #state{owners = Owners} = State) ->
    State#state{owners = Owners#{Handle => {Owner, monitor(process, Owner, [{tag, {owner_down, Handle}}])}}}.

close_unused(Handle, State) ->
    _ = [logger:warning("weft: closing a publisher whose process or node has stopped: ~ts", [Text])
         || {error, {_, Text}} <- [weft_nif:close(Handle)]],
    forget(Handle, State).

forget(Handle, #state{owners = Owners, dist_senders = DistSenders} = State) ->
    _ = [demonitor(Monitor, [flush]) || #{Handle := {_, Monitor}} <- [Owners]],
    State#state{owners = maps:remove(Handle, Owners), dist_senders = maps:remove(Handle, DistSenders)}.

notify(Handle, Message, #state{owners = Owners} = State) ->
    _ = [Owner ! Message || #{Handle := {Owner, _}} <- [Owners]],
    State.

retry(#state{waiting = Waiting} = State) when map_size(Waiting) =:= 0 ->
    State;
retry(#state{waiting = Waiting} = State) ->
    {Ended, Left} = weft_waiting:retry(Waiting),
    lists:foldl(fun answer/2, State#state{waiting = Left}, Ended).

answer({{Caller, _} = From, Result}, State) ->
    gen_server:reply(From, Result),
    case Result of {ok, Handle} -> own(Handle, Caller, State); _ -> State end.

now_us() -> erlang:monotonic_time(microsecond).
