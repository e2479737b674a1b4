%% SPDX-License-Identifier: Apache-2.0
%% @private Keeps a weft node open after distribution has stopped, until its peers have what was sent, as the kernel does for a
%% closed TCP socket. Its server gives up the name weft_node meanwhile. Distribution that starts with the same settings resumes it.
-module(weft_linger).

-export([resume/1, evict/0, registered_name/1]).

-define(PREFIX, "weft_linger ").

%% Whether a lingering node has these settings, and is weft_node again.
-spec resume(term()) -> boolean().
resume(Settings) -> lists:any(fun(Server) -> call(Server, {resume, Settings}) end, servers()).

%% Stops the lingering nodes, for one that needs their name or port. Returns whether there were any.
-spec evict() -> boolean().
evict() -> [call(Server, evict) || Server <- servers()] =/= [].

-spec registered_name(binary()) -> atom().
registered_name(Name) -> binary_to_atom(<<?PREFIX, Name/binary>>).

servers() -> [Name || Name <- registered(), lists:prefix(?PREFIX, atom_to_list(Name))].

call(Server, Request) -> try gen_server:call(Server, Request, infinity) catch exit:_ -> false end.
