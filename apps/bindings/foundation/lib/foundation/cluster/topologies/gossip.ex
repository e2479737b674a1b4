# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Topologies.Gossip do
  @moduledoc false
  # libcluster's gossip protocol: a UDP heartbeat with the node's name, which a secret encrypts with AES-256-CBC.
  alias Foundation.Cluster
  alias Foundation.Cluster.Term

  @keys [:port, :if_addr, :multicast_if, :multicast_addr, :multicast_ttl, :broadcast_only, :secret]
  @heartbeat_max_ms 5_000
  @cipher_options [padding: :pkcs_padding]

  @doc "Sends heartbeats, and calls `connect` with the node of each that arrives. It returns only if the socket fails."
  @spec run(keyword(), (node() -> term())) :: {:error, term()}
  def run(config, connect) do
    config = Cluster.take_options(config, @keys)
    {group, port} = {address(config[:multicast_addr] || "233.252.1.32"), config[:port] || 45_892}
    key = config[:secret] && :crypto.hash(:sha256, config[:secret])
    options = [:binary, active: false, reuseaddr: true, broadcast: true, ip: address(config[:if_addr] || "0.0.0.0")]

    with {:ok, socket} <- :gen_udp.open(port, options ++ multicast(config, group)) do
      heartbeat = fn -> :gen_udp.send(socket, group, port, encrypt("heartbeat::" <> announcement(), key)) end
      listen(socket, heartbeat, &with(node when node != nil <- sender(decrypt(&1, key)), do: connect.(node)), now())
    end
  end

  defp multicast(config, group) do
    interface = address(config[:multicast_if] || "0.0.0.0")
    options = [multicast_if: interface, multicast_ttl: config[:multicast_ttl] || 1, add_membership: {group, interface}]
    if config[:broadcast_only], do: [], else: [multicast_loop: true] ++ options
  end

  defp listen(socket, heartbeat, handle, due) do
    if now() >= due do
      heartbeat.()
      listen(socket, heartbeat, handle, now() + :rand.uniform(@heartbeat_max_ms))
    else
      _ = with {:ok, {_address, _port, packet}} <- :gen_udp.recv(socket, 0, Cluster.time_left(due)), do: handle.(packet)
      listen(socket, heartbeat, handle, due)
    end
  end

  defp now, do: Cluster.deadline(0)
  defp announcement, do: :erlang.term_to_binary(%{node: node()})

  # Anybody can send one, so the term is matched as bytes: a map of one atom to another.
  defp sender(<<"heartbeat::", 131, 116, 1::32, pair::binary>>) do
    with {"node", value} <- atom_text(pair), {name, ""} <- atom_text(value), do: Term.to_node(name), else: (_ -> nil)
  end

  defp sender(_other), do: nil

  defp atom_text(<<tag, size::16, text::binary-size(size), rest::binary>>) when tag in [100, 118], do: {text, rest}
  defp atom_text(<<tag, size, text::binary-size(size), rest::binary>>) when tag in [115, 119], do: {text, rest}
  defp atom_text(_other), do: nil

  defp encrypt(packet, nil), do: packet

  defp encrypt(packet, key) do
    iv = :crypto.strong_rand_bytes(16)
    iv <> :crypto.crypto_one_time(:aes_256_cbc, key, iv, packet, [encrypt: true] ++ @cipher_options)
  end

  defp decrypt(packet, nil), do: packet

  defp decrypt(packet, key) do
    <<iv::binary-size(16), text::binary>> = packet
    :crypto.crypto_one_time(:aes_256_cbc, key, iv, text, [encrypt: false] ++ @cipher_options)
  rescue
    _ in [MatchError, ErlangError, ArgumentError] -> ""
  end

  defp address(tuple) when is_tuple(tuple), do: tuple
  defp address(text), do: with({:ok, tuple} <- :inet.parse_ipv4_address(to_charlist(text)), do: tuple)
end
