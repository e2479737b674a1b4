# SPDX-License-Identifier: Apache-2.0
# The failures of test_failures.py, in Elixir.
show = fn {:error, {code, text}} -> IO.puts("#{code} #{text}") end

await = fn publisher, count ->
  Enum.find(Stream.interval(1), fn _ -> :weft.subscribers(publisher) == count end)
  publisher
end

publish = fn topic ->
  {:ok, publisher} = :weft.open_publisher(topic)
  :ok = :weft.publish(await.(publisher, 1), "x")
  publisher
end

show.(:weft.open_publisher("a b"))
show.(:weft.open_publisher("t", %{history: 5000}))
show.(:weft.subscribe("t", %{depth: 5000}))
show.(:weft.replay("t", %{cursor: "?"}))
show.(:weft.flush(publish.("stalled"), 10))
show.(:weft.flush(publish.("flush"), :infinity))
show.(:weft.close(await.(publish.("close"), 0)))
:ok = :weft.close(publish.("stop"))
publish.("done")
show.(:weft.stop())
