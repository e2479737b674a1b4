# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Instance do
  @moduledoc """
  A process that is registered in the cluster.

  `pid` is `nil` if the process is in another BEAM that has no node name, or is no Erlang process.
  `Foundation.BEAM.Channels` can reach an instance in any BEAM. `digest` distinguishes lists and structs with the same `name`.
  """
  alias Foundation.Cluster
  alias Foundation.Cluster.{Bridge, Term}

  defstruct [:name, :digest, :token, :pid, :node, :beam, :endpoint, :member, :health_status, :weight, capabilities: []]

  @type t :: %__MODULE__{
          name: String.t(),
          digest: String.t() | nil,
          token: pos_integer(),
          pid: pid() | nil,
          node: node() | nil,
          beam: String.t() | nil,
          endpoint: String.t(),
          member: String.t(),
          health_status: :healthy | :unhealthy | :draining,
          weight: pos_integer(),
          capabilities: [String.t()]
        }

  @draining 4
  @digest_prefix "foundation.term="
  @capabilities_max_bytes 255

  # The name's digest is stored as a capability, which older BEAMs and port programs accept. The program's own come first.
  @doc false
  @spec encode_capabilities(list(), String.t() | nil) :: String.t()
  def encode_capabilities(capabilities, digest) do
    all = digest && Enum.join(capabilities ++ [@digest_prefix <> digest], ",")
    if all && byte_size(all) <= @capabilities_max_bytes, do: all, else: Enum.join(capabilities, ",")
  end

  @doc false
  @spec endpoint(pid()) :: String.t()
  def endpoint(pid) when node(pid) == node(), do: "#{Cluster.id()} #{node()} #{encode_pid(pid)}"

  @doc false
  @spec encode_pid(pid()) :: String.t()
  def encode_pid(pid), do: Base.encode64(:erlang.term_to_binary(pid, minor_version: 2))

  @doc false
  @spec decode_pid(String.t()) :: pid() | nil
  def decode_pid(encoded) do
    with {:ok, binary} <- Base.decode64(encoded), <<131, 88, _::binary>> <- binary do
      :erlang.binary_to_term(binary, [:safe])
    else
      _ -> nil
    end
  rescue
    ArgumentError -> nil
  end

  @doc false
  @spec address(t()) :: String.t()
  def address(instance), do: instance.endpoint |> String.split(" ") |> List.last()

  @doc false
  @spec list(String.t(), keyword()) :: {:ok, [t()]} | Cluster.error()
  def list(scope, opts \\ []) do
    with {:ok, rows} <- Bridge.call(:instances, [scope], opts), do: {:ok, Enum.map(rows, &from_row/1)}
  end

  # The local weftd may not have applied a registration that has returned elsewhere. Unless `final?` accepts its list, it
  # catches up with the leader first. Listing before that fails at once if there is no leader.
  @doc false
  @spec list(String.t(), keyword(), ([t()] -> boolean())) :: {:ok, [t()]} | Cluster.error()
  def list(scope, opts, final?) do
    deadline = Cluster.deadline(Keyword.get(opts, :timeout, 5_000))

    with {:ok, instances} <- list(scope, opts),
         false <- final?.(instances) and {:ok, instances},
         :ok <- sync(deadline),
         do: list(scope, timeout: Cluster.time_left(deadline))
  end

  # A host that has just been cut off gets no answer, and learns only later that it has no leader. The wait grows,
  # because with many callers the queue alone can take longer than a fixed one.
  @doc false
  @spec sync(integer() | :infinity, pos_integer()) :: :ok | Cluster.error()
  def sync(deadline, wait \\ 1_000) do
    with {:error, %{error_type: :timeout}} = error <-
           Bridge.run(:sync, [], timeout: min(Cluster.time_left(deadline), wait)),
         true <- Cluster.time_left(deadline) > 0 or error,
         {:ok, _} <- list(Cluster.registry_name("cluster", "beams"), timeout: Cluster.time_left(deadline)),
         do: sync(deadline, min(4 * wait, 60_000))
  end

  @doc false
  @spec from_row(list()) :: t()
  def from_row([_change, name, token, endpoint, capabilities, member, conditions, weight, _load]) do
    {digests, capabilities} =
      capabilities |> String.split(",", trim: true) |> Enum.split_with(&String.starts_with?(&1, @digest_prefix))

    instance = %__MODULE__{
      name: name |> String.split("/") |> List.last(),
      digest: List.last(for @digest_prefix <> digest <- digests, do: digest),
      token: token,
      endpoint: endpoint,
      member: member,
      health_status: health(conditions),
      weight: weight,
      capabilities: capabilities
    }

    case String.split(endpoint, " ") do
      [beam, node, pid] -> locate(%{instance | beam: beam, node: Term.to_node(node)}, pid)
      _foreign -> instance
    end
  end

  defp health(0), do: :healthy
  defp health(conditions) when conditions >= @draining, do: :draining
  defp health(_conditions), do: :unhealthy

  # The pid of another unnamed BEAM would be taken for a local one.
  defp locate(instance, encoded) do
    pid = decode_pid(encoded)
    usable? = pid != nil and (instance.beam == Cluster.id() or node(pid) not in [node(), :nonode@nohost])
    if usable?, do: %{instance | pid: pid}, else: instance
  end
end
