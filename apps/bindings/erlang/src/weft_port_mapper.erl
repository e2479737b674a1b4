%% SPDX-License-Identifier: Apache-2.0
%% @private Maps node names to ports, without a daemon. Each node publishes its port in the name of an abstract socket, which
%% disappears with it. All nodes of a host share one UDP port, so any of them answers for the others.
%% Answers are not authenticated; the handshake that follows is.
-module(weft_port_mapper).

-export([start/2, lookup/2, resolve/2, split/1, bind_addresses/1, answer/2, parse_answer/2, publish_name/1, names/0]).

-define(PORT, 4369).
-define(VERSION, 1).
-define(PREFIX, "weft.erlang/").
-define(NAME_PREFIX, "weft.names/").
-define(WAITS_MS, [100, 150, 200, 250, 250, 250]).
-define(ON(Level, Option), {raw, Level, Option, <<1:32/native>>}).
-define(SO_REUSEPORT, ?ON(1, 15)).
-define(IP_RECVERR, ?ON(0, 11)).
-define(IPV6_RECVERR, ?ON(41, 25)).

%% Only these networks use the kernel's IP addresses.
-define(IS_MAPPED(Network), (Network =:= <<"udp">> orelse Network =:= <<"ud">> orelse Network =:= <<"verbs">>)).

-spec split(binary()) -> {Network :: binary(), Host :: binary(), Port :: binary()} | error.
split(Address) ->
    case re:run(Address, "^([^:]+):(.*):([0-9]+)$", [{capture, all_but_first, binary}]) of
        {match, Parts} -> list_to_tuple(Parts);
        nomatch -> error
    end.

%% Publishes the node's address and answers queries for as long as the caller lives.
-spec start(binary(), binary()) -> ok.
start(Name, Address) ->
    Owner = self(),
    case split(Address) of
        {Network, Host, Port} when ?IS_MAPPED(Network) ->
            {Pid, Monitor} = spawn_opt(fun() -> init(Owner, Name, Host, Port) end, [monitor, {priority, max}]),
            receive
                {Pid, ready} -> demonitor(Monitor, [flush]), ok;
                {'DOWN', Monitor, _, _, _} -> ok
            end;
        _ ->
            ok
    end.

init(Owner, Name, Host, Port) ->
    _ = monitor(process, Owner),
    Entry = iolist_to_binary([0, ?PREFIX, Name, $/, Port, $/, integer_to_list(rand:uniform(1 bsl 32))]),
    Opened = [gen_udp:open(0, [local, {ifaddr, {local, Entry}}, {active, false}]), listen(bind_addresses(Host))],
    _ = [logger:warning("weft: cannot answer lookups on UDP port ~b: ~w; other hosts may need WEFT_PEERS to find ~ts",
                        [?PORT, Reason, Name]) || {error, Reason} <- Opened],
    Owner ! {self(), ready},
    serve(Name, binary_to_integer(Port)).

%% Lists a node for as long as the caller lives. If epmd runs, it gets the name too, for libraries that ask it.
-spec publish_name(atom()) -> ok.
publish_name(Name) ->
    {Unique, _} = rand:uniform_s(1 bsl 30, rand:seed_s(exsss)),
    Entry = iolist_to_binary([0, ?NAME_PREFIX, atom_to_binary(Name), $/, integer_to_list(Unique, 32)]),
    _ = byte_size(Entry) < 108 andalso gen_udp:open(0, [local, {ifaddr, {local, Entry}}, {active, false}]),
    %% Another carrier of this node would need the registration for its own port.
    _ = is_pid(whereis(erl_epmd)) andalso init:get_argument(proto_dist) =:= {ok, [["weft"]]}
        andalso erl_epmd:register_node(atom_to_list(Name), 0),
    ok.

-spec names() -> [string()].
names() ->
    case re:run(read_sockets(), " @\\Q" ?NAME_PREFIX "\\E([-\\w]+)/", [global, {capture, [1], list}]) of
        {match, Names} -> lists:usort(lists:append(Names));
        nomatch -> []
    end.

%% The IP addresses to try for a socket next to the node's own.
-spec bind_addresses(binary()) -> [inet:ip_address(), ...].
bind_addresses(Host) ->
    case inet:parse_address(binary_to_list(Host) -- "[]") of
        {ok, Ip} -> [Ip];
        _ -> [{0, 0, 0, 0, 0, 0, 0, 0}, {0, 0, 0, 0}]
    end.

listen([Ip | Others]) ->
    Options = [binary, {ip, Ip}, {reuseaddr, true}, ?SO_REUSEPORT, {active, once}, {recbuf, 1 bsl 18}],
    case gen_udp:open(?PORT, [{ipv6_v6only, false} || tuple_size(Ip) =:= 8] ++ Options) of
        {error, _} when Others =/= [] -> listen(Others);
        Result -> Result
    end.

serve(Name, Port) ->
    receive
        {udp, Socket, Ip, From, Query} ->
            %% Reading the table waits for a dirty scheduler, and can miss an entry.
            Result = case Query of
                         <<?VERSION, Id:64, Name/binary>> when byte_size(Name) >= 2 -> {ok, <<?VERSION, Id:64, Port:16>>};
                         _ -> answer(Query, fun read_sockets/0)
                     end,
            _ = [gen_udp:send(Socket, Ip, From, Answer) || {ok, Answer} <- [Result]],
            timer:sleep(1), % so that a flood cannot starve other processes
            _ = inet:setopts(Socket, [{active, once}]),
            serve(Name, Port);
        {udp_error, Socket, _} ->
            _ = inet:setopts(Socket, [{active, once}]),
            serve(Name, Port);
        {'DOWN', _, _, _, _} ->
            ok
    end.

read_sockets() -> case prim_file:read_file("/proc/net/unix") of {ok, Text} -> Text; _ -> <<>> end.

%% An answer is never longer than its query, so it cannot amplify an attack.
-spec answer(binary(), ReadSockets :: fun(() -> binary())) -> {ok, binary()} | error.
answer(<<?VERSION, Id:64, Name/binary>>, ReadSockets) when byte_size(Name) >= 2, byte_size(Name) =< 64 ->
    Port = case binary:match(Name, <<"/">>) of nomatch -> local_port(Name, ReadSockets, 2); _ -> 0 end,
    {ok, <<?VERSION, Id:64, Port:16>>};
answer(_, _) ->
    error.

%% A read can miss an entry while the table changes.
local_port(_, _, 0) ->
    0;
local_port(Name, ReadSockets, Tries) ->
    [_ | Entries] = binary:split(ReadSockets(), <<" @", ?PREFIX, Name/binary, "/">>, [global]),
    case [Port || Entry <- Entries, {match, [Digits]} <- [re:run(Entry, "^([0-9]{1,5})/", [{capture, [1], binary}])],
                  Port <- [binary_to_integer(Digits)], Port < 1 bsl 16] of
        [Port | _] -> Port;
        [] -> local_port(Name, ReadSockets, Tries - 1)
    end.

-spec parse_answer(binary(), non_neg_integer()) -> inet:port_number() | absent | error.
parse_answer(Answer, Id) ->
    case Answer of
        <<?VERSION, Id:64, 0:16>> -> absent;
        <<?VERSION, Id:64, Port:16>> -> Port;
        _ -> error
    end.

%% Returns the node's address on the network of Own. If its host names no port, as with older releases or behind a firewall,
%% that is the port of Own.
-spec lookup({binary(), string()}, binary()) -> {found | absent | silent, binary()}.
lookup({Name, Host}, Own) ->
    {Network, _, OwnPort} = split(Own),
    Bracketed = case lists:member($:, Host) of true -> [$[, Host, $]]; false -> Host end,
    Address = fun(Port) -> iolist_to_binary([Network, $:, Bracketed, $:, Port]) end,
    case if ?IS_MAPPED(Network) -> find(Name, Host); true -> silent end of
        {ok, {_, Port}} -> {found, Address(integer_to_list(Port))};
        Outcome -> {Outcome, Address(OwnPort)}
    end.

-spec find(binary(), string()) -> {ok, {inet:ip_address(), inet:port_number()}} | absent | silent.
find(Name, Host) -> ask(Name, Host, [{inet, ?IP_RECVERR}, {inet6, ?IPV6_RECVERR}]).

ask(_, _, []) ->
    absent;
ask(Name, Host, [{Family, ReportErrors} | Others]) ->
    Outcome = case resolve(Host, Family) of
                  {ok, Ip} -> query(Name, Ip, [Family, ReportErrors, binary, {active, once}]);
                  {error, _} -> absent
              end,
    case Outcome of absent -> ask(Name, Host, Others); _ -> Outcome end.

%% inet:getaddr/2 passes even an address to the resolver's port program.
-spec resolve(string(), inet | inet6) -> {ok, inet:ip_address()} | {error, term()}.
resolve(Host, Family) ->
    case Family =:= inet andalso inet:parse_ipv4strict_address(Host) of {ok, Ip} -> {ok, Ip}; _ -> inet:getaddr(Host, Family) end.

%% A process of its own takes the sockets and their late answers with it.
query(Name, Ip, Options) ->
    {Id, _} = rand:uniform_s(1 bsl 56, rand:seed_s(exsss)),
    Caller = self(),
    {Pid, Monitor} = spawn_opt(fun() -> Caller ! {self(), query(Name, Ip, Options, Id, ?WAITS_MS)} end,
                               [monitor, process_info(Caller, priority)]),
    receive
        {Pid, Outcome} -> demonitor(Monitor, [flush]), Outcome;
        {'DOWN', Monitor, _, _, Reason} -> exit(Reason)
    end.

%% Each try has a new source port, and so may reach another node if one is stopped. The earlier ports stay open for a slow node.
query(_, _, _, _, []) ->
    silent;
query(Name, Ip, Options, Id, [WaitMs | Waits]) ->
    _ = [gen_udp:send(Socket, Ip, ?PORT, <<?VERSION, Id:64, Name/binary>>) || {ok, Socket} <- [gen_udp:open(0, Options)]],
    Outcome = receive
                  {udp, _, _, _, Answer} -> parse_answer(Answer, Id);
                  {udp_error, _, econnrefused} -> absent;
                  {udp_error, _, _} -> error
              after WaitMs -> error
              end,
    case Outcome of
        error -> query(Name, Ip, Options, Id, Waits);
        absent -> absent;
        Port -> {ok, {Ip, Port}}
    end.
