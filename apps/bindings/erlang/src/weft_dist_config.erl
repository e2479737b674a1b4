%% SPDX-License-Identifier: Apache-2.0
%% @private Derives the settings of a node that carries distribution from OTP's own.
-module(weft_dist_config).

-export([is_carrier/0, listen/1, ports/0, with_port/2, peer_timeout_ms/0, tick_limit_ms/0, current_tick_limit_ms/0]).

-spec is_carrier() -> boolean().
is_carrier() ->
    case init:get_argument(proto_dist) of
        {ok, Protocols} -> lists:member("weft", lists:append(Protocols));
        error -> false
    end.

%% What to listen on, in order of preference. Nodes of a host often inherit the same WEFT_LISTEN. A final `undefined' is
%% the fallback of a node that has not asked for a network.
-spec listen(#{atom() => weft_nif:text()}) -> [weft_nif:text(), ...].
listen(Options) ->
    Given = maps:get(listen, Options, undefined),
    %% Without credentials, only an address that the user has named is exposed.
    MayListen = is_set("WEFT_KEY_FILE") orelse is_set("WEFT_TLS_DIR")
        orelse is_set("WEFT_SECURITY") andalso application:get_env(kernel, inet_dist_use_interface) =/= undefined,
    case is_carrier() andalso Given =:= undefined andalso unicode:characters_to_binary(os:getenv("WEFT_LISTEN", "")) of
        <<>> when MayListen -> other_ports(["udp:", interface(), ":0"]) ++ [undefined];
        <<_, _/binary>> = Listen -> [Listen | other_ports(Listen)];
        _ -> [Given]
    end.

%% The ports that the kernel parameters allow; 0 is any.
-spec ports() -> [inet:port_number()].
ports() ->
    Min = application:get_env(kernel, inet_dist_listen_min, 0),
    lists:seq(Min, max(Min, application:get_env(kernel, inet_dist_listen_max, Min))) ++ [0 || Min > 0, only_connects()].

other_ports(Listen) -> [with_port(Listen, Port) || Port <- ports()].

-spec with_port(iodata(), inet:port_number()) -> binary().
with_port(Listen, Port) -> re:replace(Listen, ":[0-9]+(?=\\s*(,|$))", [$: | integer_to_list(Port)], [global, {return, binary}]).

only_connects() -> init:get_argument(dist_listen) =:= {ok, [["false"]]} orelse init:get_argument(remsh) =/= error.

interface() ->
    case application:get_env(kernel, inet_dist_use_interface, any) of
        Ip when tuple_size(Ip) =:= 4 -> inet:ntoa(Ip);
        Ip when tuple_size(Ip) =:= 8 -> [$[, inet:ntoa(Ip), $]];
        loopback -> "127.0.0.1";
        _ -> ""
    end.

%% 0 leaves it to weft.
-spec peer_timeout_ms() -> non_neg_integer().
peer_timeout_ms() ->
    case is_carrier() andalso not is_set("WEFT_PEER_TIMEOUT") of true -> tick_limit_ms(); false -> 0 end.

%% By this time OTP has given up on a silent node, which takes it up to 1.25 tick times.
-spec tick_limit_ms() -> pos_integer().
tick_limit_ms() -> tick_limit_ms(application:get_env(kernel, net_ticktime, 60)).

%% The same after net_kernel:set_net_ticktime/1. This calls net_kernel.
-spec current_tick_limit_ms() -> pos_integer().
current_tick_limit_ms() -> tick_limit_ms(try net_kernel:get_net_ticktime() catch exit:_ -> ignored end).

tick_limit_ms({ongoing_change_to, Seconds}) -> tick_limit_ms(Seconds);
tick_limit_ms(Seconds) when is_integer(Seconds), Seconds > 60 -> 1500 * Seconds;
tick_limit_ms(_) -> 1500 * 60.

is_set(Variable) -> os:getenv(Variable, "") =/= "".
