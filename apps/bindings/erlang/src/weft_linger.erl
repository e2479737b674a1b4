%% SPDX-License-Identifier: Apache-2.0
%% @private Keeps a weft node open after distribution has stopped, until its peers have what was sent, as the kernel does for a
%% closed TCP socket. Its server gives up the name weft_node meanwhile. Distribution that starts with the same settings resumes it.
-module(weft_linger).

-export([resume/1, list/0, free_first/3, open/4, registered_name/1]).
-export_type([lingering/0]).

-define(PREFIX, "weft_linger ").

-opaque lingering() :: {Server :: atom(), Name :: binary(), Addresses :: [weft_nif:text()]}.

%% Whether a lingering node has these settings, and is weft_node again.
-spec resume(term()) -> boolean().
resume(Settings) -> lists:any(fun(Server) -> call(Server, {resume, Settings}) end, servers()).

-spec list() -> [lingering()].
list() -> [{Server, Name, Addresses} || Server <- servers(), {Name, Addresses} <- [call(Server, addresses)]].

%% Moves the ports of lingering nodes to the end of a range, except those of a node that has to give up its name anyway.
%% WEFT_LISTEN itself stays first, because peers may have been given that address.
-spec free_first([weft_nif:text(), ...], weft_nif:text(), [lingering()]) -> [weft_nif:text()].
free_first(Listens, Name, Lingering) ->
    Given = unicode:characters_to_binary(os:getenv("WEFT_LISTEN", "")),
    IsFree = fun(Listen) -> Listen =:= Given orelse holding(Listen, Lingering) -- named(Name, Lingering) =:= [] end,
    {Networks, Fallback} = lists:splitwith(fun is_binary/1, Listens),
    {Free, Held} = lists:partition(IsFree, Networks),
    Free ++ Held ++ Fallback.

%% Opens a node, and stops the lingering nodes that hold its name or address if nothing else keeps it from opening.
-spec open(fun((weft_nif:text(), weft_nif:text()) -> Result), weft_nif:text(), weft_nif:text(), [lingering()]) -> Result.
open(Open, Name, Listen, Lingering) ->
    {Named, Holding} = {named(Name, Lingering), holding(Listen, Lingering)},
    case Open(Name, Listen) of
        {error, {eaddrinuse, _}} when Named =/= []; Holding =/= [] ->
            ProbeName = case Named of [] -> Name; _ -> iolist_to_binary(["probe-", binary:encode_hex(random_bytes())]) end,
            case Open(ProbeName, case Holding of [] -> Listen; _ -> any_port(Listen) end) of
                {ok, {Probe, _, _}} ->
                    ok = weft_nif:mark_stopping(Probe), % the next open closes it
                    _ = [call(Server, evict) || Server <- lists:usort(Named ++ Holding)],
                    Open(Name, Listen);
                Error ->
                    Error
            end;
        Result ->
            Result
    end.

random_bytes() -> element(1, rand:bytes_s(8, rand:seed_s(exsss))).

named(undefined, Lingering) -> named(unicode:characters_to_binary(os:getenv("WEFT_NAME", "")), Lingering);
named(Name, Lingering) -> [Server || {Server, Held, _} <- Lingering, Held =:= Name].

holding(Listen, Lingering) ->
    lists:usort([Server || {Server, _, Addresses} <- Lingering, Held <- lists:flatmap(fun networks/1, Addresses),
                           Wanted <- networks(Listen), overlap(Held, Wanted)]).

networks(undefined) -> [];
networks(Listen) -> [string:trim(Address) || Address <- binary:split(Listen, <<",">>, [global])].

%% A DPDK device serves one node, whatever its port.
overlap(<<"dpdk:", _/binary>>, <<"dpdk:", _/binary>>) ->
    true;
overlap(Held, Wanted) ->
    case {weft_port_mapper:split(Held), weft_port_mapper:split(Wanted)} of
        {{_, Host, Port}, {_, Other, Port}} when Port =/= <<"0">> -> is_any(Host) orelse is_any(Other) orelse ip(Host) =:= ip(Other);
        _ -> false
    end.

ip(Host) -> hd(weft_port_mapper:bind_addresses(Host)).

is_any(Host) -> lists:sum(tuple_to_list(ip(Host))) =:= 0.

any_port(Listen) ->
    case binary:match(Listen, <<"dpdk:">>) of
        nomatch -> weft_dist_config:with_port(Listen, 0);
        _ -> <<"none">>
    end.

-spec registered_name(binary()) -> atom().
registered_name(Name) -> binary_to_atom(<<?PREFIX, Name/binary>>).

servers() -> [Name || Name <- registered(), lists:prefix(?PREFIX, atom_to_list(Name))].

call(Server, Request) -> try gen_server:call(Server, Request, infinity) catch exit:_ -> false end.
