%% SPDX-License-Identifier: Apache-2.0
%% The failures of test_failures.py, in Erlang.
main(_) ->
    show(weft:open_publisher("a b")),
    show(weft:open_publisher("t", #{history => 5000})),
    show(weft:subscribe("t", #{depth => 5000})),
    show(weft:replay("t", #{cursor => "?"})),
    show(weft:flush(publish("stalled"), 10)),
    show(weft:flush(publish("flush"), infinity)),
    show(weft:close(await(publish("close"), 0))),
    ok = weft:close(publish("stop")),
    publish("done"),
    show(weft:stop()).

show({error, {Code, Text}}) -> io:format("~s ~s~n", [Code, Text]).

publish(Topic) ->
    {ok, Publisher} = weft:open_publisher(Topic),
    ok = weft:publish(await(Publisher, 1), "x"),
    Publisher.

await(Publisher, Count) ->
    case weft:subscribers(Publisher) of Count -> Publisher; _ -> timer:sleep(1), await(Publisher, Count) end.
