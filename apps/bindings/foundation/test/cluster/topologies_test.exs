# SPDX-License-Identifier: Apache-2.0
Code.require_file("cluster_helper.exs", __DIR__)

defmodule Foundation.TopologiesTest do
  # libcluster's strategies, against servers on the loopback interface of the test's own network namespace.
  use ExUnit.Case
  import Foundation.ClusterSupport
  alias Cluster.Strategy
  alias Foundation.Cluster.Topologies

  @moduletag cluster: :quick
  @moduletag :capture_log

  setup do
    directory = Path.join(System.tmp_dir!(), "topologies-#{System.unique_integer([:positive])}")
    File.mkdir_p!(directory)
    %{directory: directory}
  end

  defp start(strategy, config) do
    topology = [strategy: strategy, config: config, connect: {:erlang, :send, [self()]}]
    Application.put_env(:foundation, :libcluster_topologies, app: topology)
    on_exit(fn -> Application.delete_env(:foundation, :libcluster_topologies) end)
    start_supervised!(Topologies)
  end

  test "a resolver gets what libcluster gives it" do
    poll = [query: "app.test", node_basename: "app", resolver: fn "app.test" -> [{0xFD77, 0, 0, 0, 0, 0, 0, 2}] end]
    assert Topologies.nodes(strategy: Strategy.DNSPoll, config: poll) == [:"app@fd77::2"]
    records = fn ~c"web.shop.svc.cluster.local." -> {:ok, {:hostent, ~c"", [], :srv, 1, [{1, 1, 0, ~c"web-0.web"}]}} end
    config = [service: "web", namespace: "shop", application_name: "app", resolver: records]
    assert Topologies.nodes(strategy: Strategy.Kubernetes.DNSSRV, config: config) == [:"app@web-0.web"]
  end

  test "LocalEpmd and ErlangHosts ask epmd", %{directory: directory} do
    Port.open({:spawn, "sh -c 'epmd & read line; kill $!'"}, [])
    socket = eventually(fn -> with({:error, _} <- :gen_tcp.connect({127, 0, 0, 1}, 4369, packet: 2), do: nil) end)
    :ok = :gen_tcp.send(elem(socket, 1), <<120, 5000::16, 77, 0, 6::16, 5::16, 3::16, "web", 0::16>>)
    eventually(fn -> Topologies.nodes(strategy: Strategy.LocalEpmd) == [:web@nohost] end)
    File.write!(Path.join(directory, ".hosts.erlang"), "'127.0.0.1'.\n")
    {:ok, peer, _} = :peer.start_link(%{connection: :standard_io, wait_boot: 60_000, args: [~c"-pa" | elixir_paths()]})
    :ok = :peer.call(peer, :file, :set_cwd, [directory], 60_000)
    assert :peer.call(peer, Topologies, :nodes, [[strategy: Strategy.ErlangHosts]], 60_000) == [:"web@127.0.0.1"]
  end

  test "gossip connects to the sender of a heartbeat that has the secret" do
    start(Strategy.Gossip, port: 4589, multicast_addr: "127.0.0.1", broadcast_only: true, secret: "s")
    {:ok, socket} = :gen_udp.open(0)

    heartbeat = fn node, secret ->
      {iv, text} = {:crypto.strong_rand_bytes(16), "heartbeat::" <> :erlang.term_to_binary(%{node: node})}
      padding = 16 - rem(byte_size(text), 16)

      iv <>
        :crypto.crypto_one_time(
          :aes_256_cbc,
          :crypto.hash(:sha256, secret),
          iv,
          text <> :binary.copy(<<padding>>, padding),
          true
        )
    end

    eventually(fn ->
      for packet <- ["", "heartbeat::", :binary.copy("x", 33), heartbeat.(:stranger@h, "t"), heartbeat.(:friend@h, "s")],
          do: :gen_udp.send(socket, {127, 0, 0, 1}, 4589, packet)

      receive do: (:friend@h -> true), after: (50 -> false)
    end)

    refute_received :stranger@h
  end

  test "Kubernetes lists endpoints and pods as the service account", %{directory: directory} do
    {:ok, _} = Application.ensure_all_started(:ssl)
    key = [key: {:namedCurve, :secp256r1}, digest: :sha256]
    name = {:Extension, {2, 5, 29, 17}, false, [dNSName: ~c"localhost"]}
    chain = :public_key.pkix_test_data(%{root: key, peer: [extensions: [name]] ++ key})
    roots = :public_key.pem_encode(for der <- chain[:cacerts], do: {:Certificate, der, :not_encrypted})

    for {file, text} <- [token: "t0k\n", namespace: "shop", "ca.crt": roots],
        do: File.write!("#{directory}/#{file}", text)

    {:ok, listener} = :ssl.listen(0, [:binary, active: false, ip: {127, 0, 0, 1}] ++ chain)
    {:ok, {_, port}} = :ssl.sockname(listener)

    config = [
      kubernetes_master: "localhost:#{port}",
      kubernetes_service_account_path: directory,
      kubernetes_node_basename: "app",
      kubernetes_selector: "app=web"
    ]

    ask = fn options, body ->
      task = Task.async(fn -> Topologies.nodes(strategy: Strategy.Kubernetes, config: options ++ config) end)
      {:ok, socket} = with {:ok, socket} <- :ssl.transport_accept(listener), do: :ssl.handshake(socket)
      {:ok, request} = :ssl.recv(socket, 0)

      :ok =
        :ssl.send(socket, "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: #{byte_size(body)}\r\n\r\n#{body}")

      assert request =~ "Bearer t0k\r\n"
      {Enum.at(String.split(request), 1), Task.await(task, :infinity)}
    end

    endpoints =
      ~S({"items": [{"metadata": {"namespace": "shop", "note": "a \"]}\\"}, "subsets": [{"ports": [{"port": 80}], "addresses": [{"ip": "10.1.0.2"}]}]}, {"subsets": null}]})

    assert ask.([], endpoints) == {"/api/v1/namespaces/shop/endpoints?labelSelector=app%3Dweb", [:"app@10.1.0.2"]}

    pods =
      ~S({"items": [{"metadata": {"namespace": "shop"}, "spec": {}, "status": {"podIP": "10.1.0.3"}}, {"status": {}}]})

    assert {"/api/v1/namespaces/shop/pods?" <> _, [:"app@10-1-0-3.shop.pod.cluster.local"]} =
             ask.([kubernetes_ip_lookup_mode: :pods, mode: :dns], pods)

    assert {_, []} = ask.([], ~S({"items": [))
  end

  test "another strategy runs under libcluster's supervisor" do
    defmodule Elixir.Cluster.Supervisor do
      def start_link([[app: topology]]),
        do: Agent.start_link(fn -> send(topology[:config][:test], topology[:strategy]) end)
    end

    on_exit(fn -> :code.delete(Cluster.Supervisor) end)
    start(Own.Strategy, test: self())
    assert_receive Own.Strategy
  end
end
