%% SPDX-License-Identifier: Apache-2.0
%% The measurements of perf/erlang.py. The node `client` prints one line of "name value" for each.
-module(weft_bench).

-export([main/1, joins/1]).

-define(SERVER, persistent_term:get(server)).
-define(BULK_BURST, 4). % messages of 1 MiB

main([Carrier, Server, Milliseconds]) ->
    persistent_term:put(server, list_to_atom(Server)),
    Time = list_to_integer(Milliseconds),
    connect(600),
    spawn(fun() -> monitor_node(?SERVER, true), receive {nodedown, _} -> fail("lost the connection to the server") end end),
    Echo = spawn(?SERVER, fun echo/0),
    Ping = fun(Data) -> Echo ! {self(), Data}, receive Data -> ok end end,
    _ = round_trips(Ping, Time div 5, 0),
    report(round_trip_us, percentile(round_trips(Ping, Time, 0), 50)),
    report_rate("small", 64, 4096, Time),
    report_rate("large", 65536, 64, Time),
    {Small, Bulk} = case Carrier of
                        "weft" -> channels();
                        _ -> {Ping, fun() -> rate(1 bsl 20, ?BULK_BURST, Time) end}
                    end,
    spawn(Bulk),
    report(beside_bulk_p99_us, percentile(round_trips(Small, Time, 1), 99)),
    halt().

%% Each join pings one member under a new name, and global connects it to the others from both sides at once.
joins([Host, Count | Names]) ->
    Members = lists:map(fun erlang:list_to_atom/1, Names),
    Start = fun(N) -> {ok, _} = net_kernel:start([list_to_atom(lists:concat([j, N, "@", Host])), longnames]) end,
    Start(0),
    [begin persistent_term:put(server, Member), connect(600) end || Member <- Members],
    [true = erpc:call(A, net_kernel, connect_node, [B]) || A <- Members, B <- Members],
    Failed = [N || N <- lists:seq(1, list_to_integer(Count)),
                   begin
                       ok = net_kernel:stop(),
                       Start(N),
                       Seed = lists:nth(N rem length(Members) + 1, Members),
                       {_, Monitor} = spawn_monitor(fun() -> exit(join(Seed, Members)) end),
                       receive {'DOWN', Monitor, _, _, Joined} -> Joined =/= true end
                   end],
    report(failed_joins, length(Failed)),
    halt().

join(Seed, Members) ->
    ok = net_kernel:monitor_nodes(true),
    IsUp = fun(Node) -> receive {nodeup, Node} -> true; {nodedown, _} -> false after 30000 -> false end end,
    net_adm:ping(Seed) =:= pong andalso lists:all(IsUp, Members)
        andalso erpc:multicall(Members, erlang, node, [], 30000) =:= [{ok, Node} || Node <- Members].

connect(0) -> fail("cannot connect to the server");
connect(Tries) -> net_kernel:connect_node(?SERVER) orelse begin timer:sleep(50), connect(Tries - 1) end.

-spec fail(string()) -> no_return().
fail(Text) ->
    io:format(standard_error, "weft_bench: ~s~n", [Text]),
    halt(2).

report(Name, Value) -> io:format("~s ~.2f~n", [Name, float(Value)]).

report_rate(Name, Bytes, Burst, Time) ->
    _ = rate(Bytes, Burst, Time div 5),
    {Start, Cpu} = {now_ns(), cpu_ns()},
    Rate = rate(Bytes, Burst, Time),
    Cores = (cpu_ns() - Cpu) / (now_ns() - Start),
    report(Name ++ "_per_s", Rate),
    report(Name ++ "_cpu_us", 1.0e6 * Cores / Rate).

%% Of both nodes, the kernel's share included.
cpu_ns() ->
    lists:sum([begin
                   {ok, Stat} = erpc:call(Node, file, read_file, ["/proc/self/stat"]),
                   [User, System] = lists:sublist(binary:split(Stat, <<" ">>, [global]), 14, 2),
                   (binary_to_integer(User) + binary_to_integer(System)) * 10000000
               end || Node <- [node(), ?SERVER]]).

echo() ->
    receive {From, Data} -> From ! Data; _ -> ok end,
    echo().

now_ns() -> erlang:monotonic_time(nanosecond).

round_trips(Ping, Time, PauseMs) ->
    Data = binary:copy(<<1>>, 64),
    End = now_ns() + Time * 1000000,
    Loop = fun Loop(Times) ->
               _ = PauseMs > 0 andalso timer:sleep(PauseMs),
               Start = now_ns(),
               Ping(Data),
               Now = now_ns(),
               if Now > End -> [Now - Start | Times]; true -> Loop([Now - Start | Times]) end
           end,
    Loop([]).

percentile(Times, Percent) -> lists:nth(max(1, length(Times) * Percent div 100), lists:sort(Times)) / 1000.

rate(Bytes, Burst, Time) ->
    Sink = spawn_opt(?SERVER, fun echo/0, [{message_queue_data, off_heap}]),
    Data = binary:copy(<<2>>, Bytes),
    stream(fun() -> Sink ! Data end, fun() -> Sink ! {self(), ack} end, Burst, Time).

%% Keeps two bursts in flight, and returns messages per second.
stream(Send, AskForAck, Burst, Time) ->
    Start = now_ns(),
    AskForAck(),
    Loop = fun Loop(Count) ->
               lists:foreach(fun(_) -> Send() end, lists:seq(1, Burst)),
               AskForAck(),
               receive _ -> ok end,
               case now_ns() - Start of
                   Elapsed when Elapsed > Time * 1000000 -> max(Count, 1) * 1.0e9 / Elapsed;
                   _ -> Loop(Count + Burst)
               end
           end,
    Loop(0).

%% The same traffic as over distribution, but on an urgent and a bulk channel.
channels() ->
    Client = node(),
    [spawn(?SERVER, fun() -> answer(open(Priority, Client)) end) || Priority <- [urgent, bulk]],
    Sender = open(urgent, ?SERVER),
    Small = fun(Data) -> ok = weft:send(Sender, Data), receive {weft, _, _, Data} -> ok end end,
    Small(<<>>),
    Block = binary:copy(<<2>>, 1 bsl 20),
    {Small, fun() ->
                Bulk = open(bulk, ?SERVER),
                stream(fun() -> weft:send(Bulk, Block) end, fun() -> weft:send(Bulk, "ack") end, ?BULK_BURST, 1 bsl 30)
            end}.

open(Priority, Node) ->
    {ok, Channel} = weft:open_channel(atom_to_list(Priority), #{priority => Priority}),
    {ok, Sender} = weft:open_sender(Channel, Node, #{}),
    Sender.

answer(Sender) ->
    receive {weft, _, _, Data} -> byte_size(Data) > 64 orelse weft:send(Sender, Data) =:= ok orelse fail("cannot answer") end,
    answer(Sender).
