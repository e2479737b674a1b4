%% SPDX-License-Identifier: Apache-2.0
%% @private Detects at once that a node on another host was killed, through an idle TCP connection that its kernel closes.
%% Timeouts and rate-limited ICMP tell each peer at a different time. If the node is back by then, global takes the late
%% reports for a partition, and disconnects the new node.
%%
%% A node gives its port and a random token to each peer that has passed the handshake. The peer connects and sends the token,
%% and the answer is one byte.
-module(weft_dist_exit).

-export([listen/2, watch/3]).

-define(OPTIONS, [{inet_backend, inet}, binary, {active, false}, {keepalive, true}]).
-define(TOKEN_BYTES, 16).
-define(RIGHT_TOKEN, 1).
-define(WRONG_TOKEN, 0).
-define(ACCEPTORS, 8). % limits the sockets that have not sent the token
-define(TOKEN_TIMEOUT_MS, 2000).
-define(CONNECT_TIMEOUT_MS, 10000).
-define(RETRY_MIN_MS, 5).
-define(RETRY_MAX_MS, 60000).

%% Listens until the weft node has closed. Returns what peers pass to watch/3, which is empty if there is no listener.
-spec listen(reference(), binary()) -> binary().
listen(Node, Address) ->
    case weft_port_mapper:split(Address) of
        {Network, Host, _} when Network =:= <<"udp">>; Network =:= <<"ud">>; Network =:= <<"verbs">> ->
            listen_first(Node, [{Ip, Port} || Ip <- weft_port_mapper:bind_addresses(Host), Port <- weft_dist_config:ports()]);
        _ ->
            <<>>
    end.

listen_first(_, []) ->
    <<>>;
listen_first(Node, [{Ip, Wanted} | Others]) ->
    DualStack = [{ipv6_v6only, false} || tuple_size(Ip) =:= 8],
    case gen_tcp:listen(Wanted, ?OPTIONS ++ [{ip, Ip}, {reuseaddr, true}, {backlog, 1024} | DualStack]) of
        {ok, Listener} -> start_acceptors(Node, Listener);
        {error, _} -> listen_first(Node, Others)
    end.

start_acceptors(Node, Listener) ->
    {{ok, Port}, {ok, Fd}} = {inet:port(Listener), inet:getfd(Listener)},
    case weft_nif:hold_listener(Node, Fd) of
        {ok, <<Token:?TOKEN_BYTES/binary>>} ->
            _ = [start_acceptor(Listener, Token) || _ <- lists:seq(1, ?ACCEPTORS)],
            <<Port:16, Token/binary>>;
        {error, _} ->
            gen_tcp:close(Listener),
            <<>>
    end.

start_acceptor(Listener, Token) -> spawn(fun() -> accept(Listener, Token) end).

accept(Listener, Token) ->
    case gen_tcp:accept(Listener) of
        {ok, Socket} ->
            Received = gen_tcp:recv(Socket, ?TOKEN_BYTES, ?TOKEN_TIMEOUT_MS),
            _ = start_acceptor(Listener, Token),
            case Received of
                {ok, Token} -> _ = gen_tcp:send(Socket, [?RIGHT_TOKEN]), gen_tcp:recv(Socket, 1);
                {ok, _} -> gen_tcp:send(Socket, [?WRONG_TOKEN]);
                {error, _} -> ok
            end;
        {error, Reason} when Reason =:= closed; Reason =:= einval ->
            ok;
        {error, _OutOfDescriptors} ->
            timer:sleep(?TOKEN_TIMEOUT_MS),
            accept(Listener, Token)
    end.

%% Watches Node in a process that is linked to the caller, and ends the links of Sender when it has exited.
-spec watch(node(), binary(), reference()) -> ok.
watch(Node, <<Port:16, Token:?TOKEN_BYTES/binary, _/binary>>, Sender) ->
    Host = weft_dist:host(Node),
    _ = Host =/= weft_dist:host(node()) andalso
        spawn_opt(fun() ->
                      await_exit(first_contact(Host, [inet, inet6], Port, Token, ?RETRY_MIN_MS), Port, Token, ?RETRY_MIN_MS),
                      gen_server:cast(weft_node, {abort_peer, Sender})
                  end, [link, {priority, max}]),
    ok;
watch(_, _, _) ->
    ok.

%% Until the node has answered at an address, a refusal there may come from a firewall or another host.
first_contact(Host, [Family, Other], Port, Token, WaitMs) ->
    case [Ip || {ok, Ip} <- [weft_port_mapper:resolve(Host, Family)], await_close(Ip, Port, Token) =:= closed] of
        [Ip] -> Ip;
        [] -> first_contact(Host, [Other, Family], Port, Token, back_off(WaitMs))
    end.

%% A close alone proves nothing: firewalls end idle connections, and a halting VM does so before it has sent its last messages.
await_exit(Ip, Port, Token, WaitMs) ->
    NextMs = back_off(WaitMs),
    case await_close(Ip, Port, Token) of
        refused -> ok;
        closed -> await_exit(Ip, Port, Token, ?RETRY_MIN_MS);
        unanswered -> await_exit(Ip, Port, Token, NextMs)
    end.

back_off(WaitMs) ->
    timer:sleep(WaitMs),
    min(2 * WaitMs, ?RETRY_MAX_MS).

await_close(Ip, Port, Token) ->
    case gen_tcp:connect(Ip, Port, ?OPTIONS, ?CONNECT_TIMEOUT_MS) of
        {ok, Socket} ->
            _ = gen_tcp:send(Socket, Token),
            Outcome = case gen_tcp:recv(Socket, 1) of
                          {ok, <<?RIGHT_TOKEN>>} -> _ = gen_tcp:recv(Socket, 1), closed;
                          {ok, <<?WRONG_TOKEN>>} -> refused;
                          _ -> unanswered
                      end,
            gen_tcp:close(Socket),
            Outcome;
        {error, econnrefused} ->
            refused;
        {error, _} ->
            unanswered
    end.
