%% SPDX-License-Identifier: Apache-2.0
%% Fuzzes the decoders of name lookups by mutating valid input. WEFT_TEST_SEED picks other mutations.
-module(weft_port_mapper_tests).

-include_lib("eunit/include/eunit.hrl").

-define(QUERY, <<1, 7:64, "a.host">>).
-define(SOCKETS, <<"0: 2 0 0 2 1 11 @weft.erlang/a.host/7000/99\n0: 2 0 0 2 1 12 @weft.erlang/b.host/7001/98\n">>).

answer(Query, Sockets) -> weft_port_mapper:answer(Query, fun() -> Sockets end).

a_malformed_entry_hides_no_node_test() ->
    [?assertEqual({ok, <<1, 7:64, 7000:16>>}, answer(?QUERY, <<" @weft.erlang/a.host/", Bad/binary, "\n", ?SOCKETS/binary>>))
     || Bad <- [<<>>, <<"x/1">>, <<"-1/1">>, <<"70000/1">>]].

a_name_cannot_reach_into_an_entry_test() ->
    ?assertEqual({ok, <<1, 7:64, 0:16>>}, answer(<<1, 7:64, "a/1">>, <<" @weft.erlang/a/1/2/3\n">>)).

queries_test_() ->
    fuzz(?QUERY, fun(Query) ->
                     Port = case Query of <<_:72, "a.host">> -> 7000; <<_:72, "b.host">> -> 7001; _ -> 0 end,
                     case Query of
                         <<1, Id:64, Name/binary>> when byte_size(Name) >= 2, byte_size(Name) =< 64 ->
                             ?assertEqual({ok, <<1, Id:64, Port:16>>}, answer(Query, ?SOCKETS));
                         _ ->
                             ?assertEqual(error, answer(Query, ?SOCKETS))
                     end
                 end).

%% Any local program can add an entry.
socket_tables_test_() ->
    fuzz(?SOCKETS, fun(Sockets) ->
                       {ok, <<1, 7:64, Port:16>>} = answer(?QUERY, Sockets),
                       ?assert(Port =:= 0 orelse
                               re:run(Sockets, ["@weft.erlang/a.host/0*", integer_to_list(Port), "/"]) =/= nomatch)
                   end).

answers_test_() ->
    fuzz(<<1, 7:64, 7000:16>>, fun(Answer) ->
                                   case weft_port_mapper:parse_answer(Answer, 7) of
                                       error -> ?assertNotMatch(<<1, 7:64, _:16>>, Answer);
                                       absent -> ?assertEqual(<<1, 7:64, 0:16>>, Answer);
                                       Port -> ?assertEqual(<<1, 7:64, Port:16>>, Answer)
                                   end
                               end).

fuzz(Valid, Check) ->
    {timeout, 120, fun() ->
                       rand:seed(exsss, erlang:phash2(os:getenv("WEFT_TEST_SEED"))),
                       [Check(mutate(Valid, rand:uniform(4))) || _ <- lists:seq(1, 10000)]
                   end}.

%% Replaces a few bytes with random ones, or with a part of the input.
mutate(Input, 0) ->
    Input;
mutate(Input, Count) ->
    Split = fun(Binary) -> split_binary(Binary, rand:uniform(byte_size(Binary) + 1) - 1) end,
    {Head, Rest} = Split(Input),
    Tail = element(2, split_binary(Rest, min(byte_size(Rest), rand:uniform(3) - 1))),
    New = element(rand:uniform(4), {<<>>, rand:bytes(1), rand:bytes(rand:uniform(80)), element(2, Split(Input))}),
    mutate(iolist_to_binary([Head, New, Tail]), Count - 1).
