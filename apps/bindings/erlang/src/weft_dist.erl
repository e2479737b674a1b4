%% SPDX-License-Identifier: Apache-2.0
%% @doc The distribution carrier that `erl -proto_dist weft' selects. net_kernel calls it; OTP's own handshake runs over it.
-module(weft_dist).

-export([listen/2, address/0, accept/1, accept_connection/5, setup/5, select/1, close/1, setopts/2, getopts/2]).
-export([host/1, names/0]).

-include_lib("kernel/include/net_address.hrl").
-include_lib("kernel/include/dist_util.hrl").

%% Whether listen/2 opened the weft node, so that close/1 must close it.
-type listener() :: owned | shared.

-spec listen(atom(), string()) -> {ok, {listener(), #net_address{}, pos_integer()}} | {error, term()}.
listen(Name, Host) ->
    Wanted = weft:peer_name(list_to_atom(atom_to_list(Name) ++ "@" ++ Host)),
    {Creation, _} = rand:uniform_s((1 bsl 32) - 4, rand:seed_s(exsss)),
    Listening = fun(Listener) ->
                    weft_port_mapper:publish_name(Name),
                    {ok, {Listener, (address())#net_address{address = Wanted, host = Host}, Creation + 3}}
                end,
    case weft:start(#{name => Wanted}) of
        ok ->
            Listening(owned);
        {error, {eexist, _}} ->
            case weft_node:call_running(name) of
                Wanted -> Listening(shared);
                {error, {eclosed, _}} -> listen(Name, Host); % close/1 had asked it to stop
                Other -> {error, {weft_is_open_under_another_name, Other}}
            end;
        {error, {_, Text}} ->
            {error, binary_to_list(Text)}
    end.

%% @doc The nodes of this host that listen on this carrier, each by the part of its name before the `@'.
-spec names() -> [string()].
names() -> weft_port_mapper:names().

-spec address() -> #net_address{}.
address() -> #net_address{protocol = weft, family = weft}.

-spec accept(listener()) -> pid().
accept(_Listener) ->
    Kernel = self(),
    Acceptor = spawn_opt(fun() -> accept_loop(Kernel, monitor(process, weft_node)) end, [link, {priority, max}]),
    {ok, _} = weft_node:call({dist_channel, Acceptor}),
    Acceptor.

accept_loop(Kernel, Monitor) ->
    receive
        {connection, Controller} ->
            Kernel ! {accept, self(), Controller, weft, weft},
            receive
                {Kernel, controller, Owner} -> Owner ! {self(), controller};
                {Kernel, unsupported_protocol} -> exit(unsupported_protocol)
            end,
            accept_loop(Kernel, Monitor);
        {'DOWN', Monitor, _, _, _} ->
            exit(weft_node_stopped) % net_kernel starts another acceptor, which opens the node again
    end.

-spec accept_connection(pid(), pid(), node(), list(), non_neg_integer()) -> pid().
accept_connection(Acceptor, Controller, ThisNode, Allowed, SetupTime) ->
    Kernel = self(),
    spawn_handshake(fun() ->
                        receive {Acceptor, controller} -> ok end,
                        try link(Controller) catch error:noproc -> exit(connection_closed) end,
                        Timer = dist_util:start_timer(SetupTime),
                        Data = handshake_data(Kernel, ThisNode, Controller, Timer, inet_dist_listen_options),
                        dist_util:handshake_other_started(Data#hs_data{allowed = Allowed})
                    end).

-spec setup(node(), atom(), node(), longnames | shortnames, non_neg_integer()) -> pid().
setup(Node, Type, ThisNode, _LongOrShortNames, SetupTime) ->
    Kernel = self(),
    %% A node that does not listen opens here. In the handshake's process, that could come after close/1.
    Opened = weft_node:call({dist_channel, undefined}),
    spawn_handshake(fun() ->
                        Timer = dist_util:start_timer(SetupTime),
                        {ok, Channel} = Opened,
                        {Controller, SpansHosts} = weft_dist_output:connect(Channel, Node),
                        Data = handshake_data(Kernel, ThisNode, Controller, Timer, inet_dist_connect_options),
                        dist_util:handshake_we_started(Data#hs_data{other_node = Node, other_version = 6,
                                                                    request_type = visibility(Node, Type, SpansHosts)})
                    end).

%% global would split a cluster over a visible node that cannot reach all others.
visibility(Node, Type, SpansHosts) ->
    IsShell = init:get_argument(remsh) =/= error,
    IsVisible = Type =/= hidden andalso init:get_argument(hidden) =:= error
        andalso init:get_argument(connect_all) =/= {ok, [["false"]]} andalso application:get_env(kernel, connect_all, true),
    case IsVisible andalso weft_node:call_running(has_network) =:= false of
        true when IsShell ->
            hidden;
        true when SpansHosts ->
            logger:warning("weft: connecting to ~ts as a hidden node, because its peers on other hosts are out of reach; "
                           "set WEFT_KEY_FILE or WEFT_TLS_DIR to join them", [Node]),
            hidden;
        _ ->
            Type
    end.

%% net_kernel itself keeps the options of the listener, for new connections.
-spec setopts(listener() | pid(), list()) -> ok | {error, term()}.
setopts(Controller, Options) when is_pid(Controller) -> weft_dist_options:set(port(Controller), Options);
setopts(_Listener, Options) -> weft_dist_options:check(Options).

-spec getopts(listener() | pid(), list()) -> {ok, [{atom(), term()}]}.
getopts(_, Keys) -> weft_dist_options:get(Keys).

port(Controller) ->
    {ok, Port} = weft_dist_output:port(Controller),
    Port.

%% @private
-spec host(node()) -> string().
host(Node) -> lists:last(string:split(atom_to_list(Node), "@")).

-spec select(node()) -> boolean().
select(Node) ->
    case string:split(atom_to_list(Node), "@") of
        [[_ | _], [_ | _]] -> true;
        _ -> false
    end.

-spec close(listener()) -> ok.
close(owned) -> weft_node:stop_or_linger(500); % net_kernel's supervisor allows 1 s
close(shared) -> ok.

spawn_handshake(Run) -> spawn_opt(Run, [link, {priority, max}]).

handshake_data(Kernel, ThisNode, Controller, Timer, Parameter) ->
    #hs_data{kernel_pid = Kernel,
             this_node = ThisNode,
             socket = Controller,
             timer = Timer,
             this_flags = 0,
             f_send = fun weft_dist_output:send/2,
             f_recv = fun weft_dist_output:recv/3,
             f_setopts_pre_nodeup = fun(_) -> weft_dist_options:init(port(Controller), Parameter) end,
             f_setopts_post_nodeup = fun(_) -> ok end,
             f_getll = fun weft_dist_output:port/1,
             f_address = fun(_, Node) -> peer_address(Node) end,
             f_handshake_complete = fun weft_dist_output:activate/3,
             mf_setopts = fun ?MODULE:setopts/2,
             mf_getopts = fun ?MODULE:getopts/2,
             mf_tick = fun weft_dist_output:tick/1}.

peer_address(Node) ->
    (address())#net_address{address = weft:peer_name(Node), host = host(Node)}.
