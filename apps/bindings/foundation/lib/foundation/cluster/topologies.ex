# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Topologies do
  @moduledoc """
  Connects Erlang nodes as a libcluster setting says, without that library. It needs no weftd.

      config :foundation, libcluster_topologies: [app: [strategy: Cluster.Strategy.Epmd, config: [hosts: [:a@h1]]]]

  The strategies are `Epmd` (`:hosts`), `DNSPoll` (`:query`, `:node_basename`) and `Kubernetes.DNS` (`:service`,
  `:application_name`). Each takes `:polling_interval` (5000 ms), and the last two a `:resolver`. Any other key is
  logged as unsupported.
  """
  use Supervisor
  require Logger

  @spec start_link(term()) :: Supervisor.on_start()
  def start_link(_arg),
    do: Supervisor.start_link(__MODULE__, Application.get_env(:foundation, :libcluster_topologies, []))

  @impl true
  def init(topologies) do
    children =
      for {name, topology} <- topologies do
        Foundation.Cluster.take_options(topology, [:strategy, :config, :connect, :list_nodes])
        source = source(topology[:strategy], topology[:config] || [])
        Supervisor.child_spec({Task, fn -> poll(name, topology, source, []) end}, id: name, restart: :permanent)
      end

    Supervisor.init(children, strategy: :one_for_one)
  end

  @doc "The nodes that one topology names now. Raises `ArgumentError` or `KeyError` if it is not supported."
  @spec nodes(keyword()) :: [node()]
  def nodes(topology), do: source(topology[:strategy], topology[:config] || []).()

  defp source(Cluster.Strategy.Epmd, config) do
    config = Foundation.Cluster.take_options(config, [:hosts, :polling_interval])
    fn -> Keyword.get(config, :hosts, []) end
  end

  defp source(Cluster.Strategy.DNSPoll, config), do: dns(config, :query, :node_basename)
  defp source(Cluster.Strategy.Kubernetes.DNS, config), do: dns(config, :service, :application_name)

  defp source(strategy, _config) do
    raise ArgumentError, "the strategy #{inspect(strategy)} is not supported: use Epmd, DNSPoll or Kubernetes.DNS"
  end

  defp dns(config, query_key, basename_key) do
    config = Foundation.Cluster.take_options(config, [query_key, basename_key, :resolver, :polling_interval])
    query = config |> Keyword.fetch!(query_key) |> to_charlist()
    basename = Keyword.fetch!(config, basename_key)
    resolver = Keyword.get(config, :resolver, &:inet.getaddrs(&1, :inet))
    fn -> for address <- addresses(resolver.(query)), do: :"#{basename}@#{:inet.ntoa(address)}" end
  end

  defp addresses({:ok, {:hostent, _name, _aliases, _family, _length, addresses}}), do: addresses
  defp addresses({:ok, addresses}), do: addresses
  defp addresses({:error, _reason}), do: []
  defp addresses(addresses) when is_list(addresses), do: addresses

  defp poll(name, topology, source, failed_before) do
    {module, function, args} = topology[:connect] || {:net_kernel, :connect_node, []}
    {lister, list, list_args} = topology[:list_nodes] || {Node, :list, []}
    missing = source.() -- [node() | apply(lister, list, list_args)]
    failed = Enum.reject(missing, &(apply(module, function, args ++ [&1]) == true))
    for node <- failed -- failed_before, do: Logger.warning("Foundation cannot connect to #{node} of topology #{name}")
    Process.sleep(topology[:config][:polling_interval] || 5_000)
    poll(name, topology, source, failed)
  end
end
