# SPDX-License-Identifier: Apache-2.0
# The BEAMs of erlang.py: `server`, or `client SERVER_NODE`, which runs a line "WORK COUNT" of its input at a time.
alias Foundation.{BEAM.Messages, ProcessRegistry}

defmodule Sink do
  use GenServer
  def init(count), do: {:ok, count}
  def handle_info({:data, _}, count), do: {:noreply, count + 1}
  def handle_call({:echo, data}, _from, count), do: {:reply, data, count}
  def handle_call(:count, _from, count), do: {:reply, count, 0}
end

defmodule Client do
  @data :binary.copy(<<1>>, 64)
  @name hd(String.split("#{node()}", "@"))
  @sink {:global, @name}

  def name, do: @name

  def run("send_optimized", count, _pid) do
    repeat(count, fn -> :ok = Messages.send_optimized(@sink, {:data, @data}) end)
    {:ok, ^count} = Messages.call(@sink, :count)
  end

  def run("unconfirmed", count, _pid) do
    repeat(count, fn -> :ok = Messages.send_optimized(@sink, {:data, @data}, confirm: false) end)
    {:ok, ^count} = Messages.call(@sink, :count)
  end

  def run("send", count, pid) do
    repeat(count, fn -> send(pid, {:data, @data}) end)
    ^count = GenServer.call(pid, :count, :infinity)
  end

  def run("Messages.call", count, _pid),
    do: repeat(count, fn -> {:ok, @data} = Messages.call(@sink, {:echo, @data}) end)

  def run("GenServer.call", count, pid), do: repeat(count, fn -> @data = GenServer.call(pid, {:echo, @data}) end)

  def run("callers", count, pid) do
    tasks = for _ <- 1..64, do: Task.async(fn -> run("GenServer.call", div(count, 64), pid) end)
    Task.await_many(tasks, :infinity)
  end

  def run("large", count, pid) do
    data = :binary.copy(@data, 16_384)
    repeat(count, fn -> send(pid, {:data, data}) end)
    ^count = GenServer.call(pid, :count, :infinity)
  end

  def run("transaction", count, _pid), do: repeat(count, fn -> {:atomic, :ok} = :mnesia.transaction(&write/0) end)

  defp write, do: :mnesia.write({:table, :rand.uniform(1000), @data})
  defp repeat(count, fun), do: Enum.each(1..count, fn _ -> fun.() end)
end

uses_foundation = Code.ensure_loaded?(Messages)
if uses_foundation, do: {:ok, _} = Application.ensure_all_started(:foundation), else: :ok = :mnesia.start()

case System.argv() do
  ["server"] ->
    {:ok, sink} = GenServer.start_link(Sink, 0, name: Sink)
    if uses_foundation, do: [:ok, :ok] = [Messages.listen(sink), ProcessRegistry.register_global(Client.name(), sink)]
    IO.puts("ready")
    Process.sleep(:infinity)

  ["client", name] ->
    server = String.to_atom(name)
    pid = if Client.name() != "unconnected", do: :erpc.call(server, Process, :whereis, [Sink])

    unless uses_foundation do
      {:ok, _} = :mnesia.change_config(:extra_db_nodes, [server])
      {:atomic, :ok} = :mnesia.create_table(:table, ram_copies: [node(), server])
    end

    IO.puts("ready")

    for line <- IO.stream(:stdio, :line), [work, count] = String.split(line) do
      Client.run(work, String.to_integer(count), pid)
      IO.puts("done")
    end
end
