%% SPDX-License-Identifier: Apache-2.0
-module(weft_tests).

-include_lib("eunit/include/eunit.hrl").
-import(weft_test_nodes, [until/1]).

module_test_() ->
    {setup, fun() -> ok = weft:start(#{name => "me"}) end, fun(_) -> weft:stop() end,
     [{spawn, {timeout, 120, Test}}
      || Test <- [fun sizes/0, fun back_pressure/0, fun owner_exit/0, fun misuse/0, fun topics/0,
                  fun large_topic_message/0, fun waiting_send_sleeps/0, fun many_senders/0, fun cache/0,
                  fun bulk/0, fun requests/0, fun abandoned_requests/0, fun shedding/0, fun waiting_requests/0,
                  fun stop/0]]}.

peer_name_test() ->
    ?assertEqual(<<"a.host.example">>, weft:peer_name('a@host.example')),
    [One, Two] = [weft:peer_name(list_to_atom("a@" ++ lists:duplicate(Length, $h))) || Length <- [100, 101]],
    ?assertEqual(64, byte_size(One)),
    ?assertNotEqual(One, Two).

loopback(Name, Options) ->
    {ok, Channel} = weft:open_channel(Name, Options),
    {ok, Sender} = weft:open_sender(Channel, weft:name(), #{}),
    {Channel, Sender}.

next(Channel) -> receive {weft, Channel, <<"me">>, Data} -> Data end.

call(Channel, Data) -> receive {weft_request, Channel, <<"me">>, Call, Data} -> Call end.

requests() ->
    {_, Refused} = loopback("one-way", #{}),
    ?assertMatch({error, {enotsup, _}}, weft:request(Refused, "x", infinity)),
    {Channel, Sender} = loopback("requests", #{requests => true, max_message_bytes => 3 bsl 20}),
    [begin
         Data = binary:copy(<<Size>>, Size),
         {ok, Request} = weft:send_request(Sender, Data, 60000),
         Call = call(Channel, Data),
         ?assertMatch({ok, Ms} when Ms > 0 andalso Ms < 61000, weft:time_left(Call)),
         ok = weft:reply(Call, [Data]),
         ?assertMatch({error, {eclosed, _}}, weft:reply(Call, "twice")),
         ?assert({ok, Data} =:= receive {weft_reply, Request, Result} -> Result end)
     end || Size <- [0, 1, 70000, 3 bsl 20]],
    {ok, Failing} = weft:send_request(Sender, "fail", infinity),
    Failed = call(Channel, <<"fail">>),
    ?assertEqual({ok, infinity}, weft:time_left(Failed)),
    ?assertError(badarg, weft:reply_error(Failed, nonsense)),
    ok = weft:reply_error(Failed, enoent),
    ?assertMatch({error, {enoent, _}}, receive {weft_reply, Failing, Error} -> Error end),
    {ok, Open} = weft:send_request(Sender, "open", infinity),
    Late = call(Channel, <<"open">>),
    ok = weft:close(Channel),
    ?assertMatch({error, {eclosed, _}}, receive {weft_reply, Open, Closed} -> Closed end),
    _ = weft:reply(Late, "late").

abandoned_requests() ->
    {Channel, Sender} = loopback("abandoned", #{requests => true, active => 2}),
    Ends = fun(Call, Code) -> until(fun() -> case weft:time_left(Call) of {error, {Code, _}} -> true; _ -> false end end) end,
    Caller = spawn(fun() -> weft:request(Sender, "killed", infinity) end),
    Killed = call(Channel, <<"killed">>),
    exit(Caller, kill),
    Ends(Killed, ecanceled),
    {ok, Request} = weft:send_request(Sender, "canceled", infinity),
    Canceled = call(Channel, <<"canceled">>),
    ok = weft:close(Request),
    Ends(Canceled, ecanceled),
    ?assertMatch({error, {etimedout, _}}, weft:request(Sender, "expired", 20)),
    timer:sleep(100),
    ok = weft:set_active(Channel, true),
    {ok, _} = weft:send_request(Sender, "next", infinity),
    ?assertEqual(<<"next">>, receive {weft_request, Channel, _, _, Data} -> Data end),
    Test = self(),
    spawn(fun() -> Test ! {brief, loopback("brief", #{requests => true})}, receive {weft_request, _, _, _, _} -> ok end end),
    {ok, Brief} = receive {brief, {Other, _}} -> weft:open_sender(Other, weft:name(), #{}) end,
    ?assertMatch({error, {eclosed, _}}, weft:request(Brief, "x", infinity)).

%% A stall can make a round's requests expire before any is shed.
shedding() ->
    {Channel, Sender} = loopback("shedding", #{requests => true, active => true}),
    IsShed = fun(Call) ->
        Left = weft:time_left(Call),
        case {weft:start_call(Call), Left} of
            {ok, _} -> timer:sleep(50), ok = weft:reply(Call, ""), false;
            {{error, {etimedout, _}}, {ok, Ms}} -> Ms > 10;
            {{error, {etimedout, _}}, _} -> false
        end
    end,
    until(fun() ->
        Requests = [Request || _ <- lists:seq(1, 12), {ok, Request} <- [weft:send_request(Sender, "x", 500)]],
        lists:member(true, [receive {weft_request, Channel, _, Call, _} -> IsShed(Call) after 500 -> false end || _ <- Requests])
    end),
    {ok, _} = weft:send_request(Sender, "patient", infinity),
    ?assertEqual(ok, weft:start_call(call(Channel, <<"patient">>))).

sizes() ->
    {Channel, Sender} = loopback("sizes", #{max_message_bytes => 3 bsl 20}),
    [begin
         Data = binary:copy(<<Size>>, Size),
         ok = weft:send(Sender, [[], Data]),
         ?assert(Data =:= next(Channel))
     end || Size <- [0, 1, 4096, 4097, 70000, 3 bsl 20]],
    ?assertMatch({error, {emsgsize, _}}, weft:send(Sender, binary:copy(<<0>>, 4 bsl 20))).

%% Messages that are copied in slices keep their order, and one that timed out leaves nothing behind.
bulk() ->
    {Channel, Sender} = loopback("bulk", #{priority => bulk, active => 6}),
    Bytes = binary:copy(rand:bytes(1001), 1100),
    Messages = [[binary:part(Bytes, 7, Size div 3), binary:part(Bytes, 0, Size - Size div 3)]
                || Size <- [65537, 1, 1 bsl 20, 200000, 65536, 300000]],
    [ok = weft:send(Sender, Message) || Message <- Messages],
    Expected = [{weft, Channel, <<"me">>, iolist_to_binary(Message)} || Message <- Messages] ++ [{weft_passive, Channel}],
    ?assert(Expected =:= [receive Got -> Got end || _ <- Expected]),
    Block = fun(N) -> binary:part(Bytes, N, 400000) end,
    Sent = lists:takewhile(fun(N) -> weft:send(Sender, Block(N), 50) =:= ok end, lists:seq(1, 100)),
    ?assert(length(Sent) < 100),
    ok = weft:set_active(Channel, true),
    ok = weft:send(Sender, Block(0)),
    [?assert(Block(N) =:= next(Channel)) || N <- Sent ++ [0]].

back_pressure() ->
    {Channel, Sender} = loopback("slow", #{active => 1}),
    ok = weft:send(Sender, <<0:32>>),
    ?assertEqual(<<0:32>>, next(Channel)),
    receive {weft_passive, Channel} -> ok end,
    Fill = fun Fill(N) ->
               case weft:send(Sender, <<N:32>>, 20) of
                   ok when N < 10000 -> Fill(N + 1);
                   {error, {etimedout, _}} -> N - 1
               end
           end,
    Sent = Fill(1),
    ?assertEqual({message_queue_len, 0}, process_info(self(), message_queue_len)),
    ok = weft:set_active(Channel, true),
    ok = weft:send(Sender, "end"),
    ?assertEqual([<<N:32>> || N <- lists:seq(1, Sent)] ++ [<<"end">>], [next(Channel) || _ <- lists:seq(0, Sent)]).

owner_exit() ->
    {_, Monitor} = spawn_monitor(fun() -> exit(loopback("owned", #{})) end),
    {_, Sender} = receive {'DOWN', Monitor, _, _, Handles} -> Handles end,
    until(fun() -> element(1, weft:open_channel("owned", #{})) =:= ok end),
    ?assertMatch({error, {eclosed, _}}, weft:send(Sender, "late")).

misuse() ->
    {Channel, Sender} = loopback("misuse", #{}),
    ?assertMatch({error, {eexist, _}}, weft:open_channel("misuse", #{})),
    ?assertMatch({error, {eexist, _}}, weft:start(#{})),
    ?assertError({bad_option, prio}, weft:open_channel("x", #{prio => high})),
    ?assertError({bad_option, {priority, low}}, weft:open_channel("x", #{priority => low})),
    ?assertError({bad_option, {active, once}}, weft:open_channel("x", #{active => once})),
    ?assertError(badarg, weft:open_channel(<<"a", 0>>, #{})),
    ?assertError(badarg, weft:send(make_ref(), "x")),
    ?assertError(badarg, weft:send(Sender, [atom])),
    ?assertMatch({error, {eclosed, _}}, weft:send(Channel, "x")),
    {ok, Absent} = weft:open_sender(Channel, nobody, #{}),
    ?assertMatch({error, {econnrefused, _}}, weft:send(Absent, "x")),
    receive {weft_error, Absent, {econnrefused, _}} -> ok end,
    [ok = weft:close(Handle) || Handle <- [Channel, Channel, Sender]],
    ?assertMatch({error, {eclosed, _}}, weft:open_sender(Channel, "me", #{})).

topics() ->
    {ok, All} = weft:subscribe("news.*", #{}),
    {ok, Latest} = weft:subscribe("news.>", #{policy => latest, active => 0}),
    ok = weft:sync(All, infinity),
    {ok, Publisher} = weft:open_publisher("news.today"),
    ?assertMatch({error, {eclosed, _}}, weft:sync(Publisher, 0)),
    until(fun() -> weft:subscribers(Publisher) =:= 2 end),
    Messages = [binary:copy(<<N>>, N * 1000) || N <- lists:seq(1, 10)],
    [ok = weft:publish(Publisher, Message) || Message <- Messages],
    ?assert(Messages =:= [receive {weft_topic, All, <<"news.today">>, Data} -> Data end || _ <- Messages]),
    ok = weft:set_active(Latest, true),
    ?assertEqual(9, receive {weft_missed, Latest, _, Count} -> Count end),
    ?assert(lists:last(Messages) =:= receive {weft_topic, Latest, _, Last} -> Last end),
    ?assertMatch({error, {einval, _}}, weft:open_publisher("two words")).

%% It is left for a poll on a dirty scheduler, and must keep its place. As on a busy machine, every poll of the second node is
%% allowed to sleep; it must accept the publisher's connection all the same.
large_topic_message() ->
    {ok, {Node, _, _}} = weft_nif:open_node(<<"large">>, undefined, undefined, undefined, undefined, 0),
    {ok, Subscriber} = weft_nif:subscribe(Node, <<"large">>, 0, 0, 4096, 0, 0),
    ok = weft_nif:set_active(Subscriber, -1),
    ok = weft:stop(),
    ok = weft:start(#{name => "me"}),
    {ok, Publisher} = weft:open_publisher("large"),
    Poll = fun() -> [Data || {topic, _, _, Data} <- element(2, weft_nif:poll(Node, 1))] end,
    until(fun() -> Poll() =:= [] andalso weft:subscribers(Publisher) =:= 1 end),
    Messages = [<<"before">>, binary:copy(<<1>>, 2 bsl 20), <<"after">>],
    spawn_link(fun() -> [ok = weft:publish(Publisher, Message) || Message <- Messages] end),
    put(received, []),
    until(fun() -> put(received, get(received) ++ Poll()), length(get(received)) >= 3 end),
    ?assert(Messages =:= get(received)),
    weft_nif:close_node(Node).

waiting_send_sleeps() ->
    {ok, Channel} = weft:open_channel("waiting", #{}),
    {ok, Sender} = weft:open_sender(Channel, "nobody", #{wait_for_peer => true}),
    %% The node may spin for 0.5 ms after each attempt to connect, and the first ones are close together.
    ?assertMatch({error, {etimedout, _}}, weft:send(Sender, "x", 200)),
    erlang:trace_pattern({weft_nif, poll, 2}, true, [call_count]),
    ?assertMatch({error, {etimedout, _}}, weft:send(Sender, "x", 200)),
    {call_count, Polls} = erlang:trace_info({weft_nif, poll, 2}, call_count),
    erlang:trace_pattern({weft_nif, poll, 2}, false, [call_count]),
    ?assertMatch(Few when Few < 5000, Polls).

%% Each sender has a whole window of credit when the channel turns passive.
many_senders() ->
    {Channel, First} = loopback("many", #{active => 12}),
    Senders = [First | [element(2, weft:open_sender(Channel, "me", #{})) || _ <- lists:seq(2, 12)]],
    [begin ok = weft:send(Sender, "x"), next(Channel) end || Sender <- Senders],
    Fill = fun Fill(Sender) -> case weft:send(Sender, "y", 5) of ok -> 1 + Fill(Sender); {error, {etimedout, _}} -> 0 end end,
    Sent = lists:sum(lists:map(Fill, Senders)),
    ok = weft:set_active(Channel, true),
    [?assertEqual(<<"y">>, next(Channel)) || _ <- lists:seq(1, Sent)].

cache() ->
    ?assertMatch({error, {econnrefused, _}}, weft:cache_get("model", #{})),
    Holder = open_port({spawn_executable, os:getenv("COMMAND")}, [{args, ["cache", "serve"]}, stderr_to_stdout]),
    {os_pid, Pid} = erlang:port_info(Holder, os_pid),
    try
        until(fun() -> element(1, weft:cache_put("", #{})) =:= ok end),
        Data = binary:copy(<<"weft">>, 1 bsl 20),
        {ok, Id} = weft:cache_put(Data, #{name => "model"}),
        Before = erlang:memory(binary),
        Blobs = [weft:cache_get(Key, #{}) || Key <- [Id, "model"]],
        ?assert(erlang:memory(binary) - Before < 1 bsl 20),
        ?assert([{ok, Data}, {ok, Data}] =:= Blobs),
        ?assertMatch({error, {enoent, _}}, weft:cache_get("other", #{})),
        ?assertError(badarg, weft:cache_put(atom, #{})),
        stalled_cache(integer_to_list(Pid))
    after
        os:cmd("kill " ++ integer_to_list(Pid))
    end.

%% Reading a file needs a dirty I/O scheduler.
stalled_cache(OsPid) ->
    Get = fun() -> exit(element(1, weft:cache_get("model", #{timeout => infinity}))) end,
    IsBlocked = fun({Pid, _}) -> process_info(Pid, status) =/= {status, runnable} end,
    os:cmd("kill -STOP " ++ OsPid),
    Callers = [spawn_monitor(Get) || _ <- lists:seq(1, 2 * erlang:system_info(dirty_io_schedulers))],
    until(fun() -> lists:all(IsBlocked, Callers) end),
    ?assertMatch({ok, _}, file:read_file(code:which(?MODULE))),
    os:cmd("kill -CONT " ++ OsPid),
    [?assertEqual(ok, receive {'DOWN', Monitor, _, _, Result} -> Result end) || {_, Monitor} <- Callers].

%% The window has room for 16 of them. The others wait, and expire or die with their callers without being sent.
waiting_requests() ->
    {Channel, Sender} = loopback("window", #{requests => true, active => 0}),
    Ask = fun(N) ->
              {Pid, _} = Caller = spawn_monitor(fun() -> exit(weft:request(Sender, <<N>>, infinity)) end),
              until(fun() -> process_info(Pid, status) =:= {status, waiting} end),
              Caller
          end,
    Callers = lists:map(Ask, lists:seq(1, 100)),
    {Killed, _} = Ask(0),
    ?assertMatch({error, {etimedout, _}}, weft:request(Sender, <<0>>, 10)),
    Work = fun() -> [process_info(Pid, reductions) || {Pid, _} <- Callers] end,
    until(fun() -> Before = Work(), timer:sleep(50), Work() =:= Before end), % they do not poll
    exit(Killed, kill),
    receive {'DOWN', _, _, Killed, _} -> ok end,
    {_, Last} = Ask(101),
    ok = weft:set_active(Channel, true),
    Serve = fun() -> receive {weft_request, Channel, _, Call, <<N>>} -> ok = weft:reply(Call, <<N>>), N end end,
    ?assertEqual(lists:seq(1, 101), lists:sort([Serve() || _ <- lists:seq(1, 101)])),
    ?assertEqual([{ok, <<N>>} || N <- lists:seq(1, 101)],
                 [receive {'DOWN', Monitor, _, _, Result} -> Result end || Monitor <- [M || {_, M} <- Callers] ++ [Last]]).

stop() ->
    {_, Sender} = loopback("stop", #{}),
    ok = weft:stop(),
    ?assertMatch({error, {eclosed, _}}, weft:send(Sender, "x")),
    ok = weft:start(#{name => "me"}),
    Server = whereis(weft_node),
    exit(Server, kill),
    until(fun() -> weft:start(#{name => "me"}) =:= ok end).
