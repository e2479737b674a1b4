# SPDX-License-Identifier: Apache-2.0
defmodule Foundation.Cluster.Topologies.Kubernetes do
  @moduledoc false
  # Lists endpoints or pods through the Kubernetes API, as the pod's service account.
  alias Foundation.Cluster

  @keys ~w(kubernetes_node_basename kubernetes_selector kubernetes_namespace kubernetes_service_name
           kubernetes_cluster_name kubernetes_ip_lookup_mode kubernetes_master kubernetes_service_account_path
           kubernetes_use_cached_resources mode polling_interval)a
  @account "/var/run/secrets/kubernetes.io/serviceaccount"
  @timeout_ms 15_000

  @spec source(keyword()) :: (() -> [node()] | {:error, term()})
  def source(config) do
    config = Cluster.take_options(config, @keys)
    basename = Keyword.fetch!(config, :kubernetes_node_basename)
    cached = if config[:kubernetes_use_cached_resources], do: [resourceVersion: 0], else: []
    query = URI.encode_query([labelSelector: Keyword.fetch!(config, :kubernetes_selector)] ++ cached)
    domain = "#{config[:kubernetes_cluster_name] || "cluster"}.local"

    fn ->
      with {:ok, %{"items" => items}} <- list(config, System.get_env("CLUSTER_DOMAIN", domain), query) do
        for item <- items || [],
            pod <- pods(item),
            do: :"#{basename}@#{host(config[:mode] || :ip, pod, config, domain)}"
      end
    end
  end

  defp list(config, domain, query) do
    file = &Path.join(config[:kubernetes_service_account_path] || @account, &1)
    master = config[:kubernetes_master] || "kubernetes.default.svc"
    master = if String.ends_with?(master, [domain, "."]) or master =~ ":", do: master, else: "#{master}.#{domain}"
    resource = config[:kubernetes_ip_lookup_mode] || :endpoints

    with {:ok, token} <- read(file.("token")),
         {:ok, namespace} <- if(name = config[:kubernetes_namespace], do: {:ok, name}, else: read(file.("namespace"))),
         {:ok, _} <- Application.ensure_all_started(:inets),
         {:ok, _} <- Application.ensure_all_started(:ssl),
         url = ~c"https://#{master}/api/v1/namespaces/#{namespace}/#{resource}?#{query}",
         options = [ssl: [verify: :verify_peer, cacertfile: to_charlist(file.("ca.crt"))], timeout: @timeout_ms],
         {:ok, {{_, 200, _}, _headers, body}} <-
           :httpc.request(:get, {url, [{~c"authorization", ~c"Bearer #{token}"}]}, options, body_format: :binary) do
      parse(body)
    else
      {:ok, {{_, status, _}, _headers, body}} -> {:error, "HTTP status #{status}: #{body}"}
      error -> error
    end
  end

  defp read(path) do
    case File.read(path) do
      {:ok, text} -> {:ok, String.trim(text)}
      {:error, reason} -> {:error, "cannot read #{path}: #{:file.format_error(reason)}"}
    end
  end

  defp pods(%{"status" => %{"podIP" => ip}} = pod), do: [{ip, pod["spec"]["hostname"], pod["metadata"]["namespace"]}]

  defp pods(endpoints) do
    for subset <- endpoints["subsets"] || [],
        address <- subset["addresses"] || [],
        do: {address["ip"], address["hostname"], endpoints["metadata"]["namespace"]}
  end

  defp host(:ip, {ip, _name, _namespace}, _config, _domain), do: ip

  defp host(:dns, {ip, _name, namespace}, _config, domain),
    do: "#{String.replace(ip, ".", "-")}.#{namespace}.pod.#{domain}"

  defp host(:hostname, {_ip, name, namespace}, config, domain),
    do: "#{name}.#{config[:kubernetes_service_name]}.#{namespace}.svc.#{domain}"

  # OTP has no JSON module before release 27. Only names and addresses are read, so strings keep their escapes, and
  # other scalars become nil.
  defp parse(json) do
    {%{"items" => _} = value, []} = value(List.flatten(Regex.scan(~r/"(?:[^"\\]++|\\.)*+"|[][{}]|[^][{}",:\s]+/, json)))
    {:ok, value}
  rescue
    _ in [MatchError, FunctionClauseError] -> {:error, "the reply is not a list in JSON"}
  end

  defp value(["[" | tokens]), do: items(tokens, "]", [])
  defp value([~s(") <> text | tokens]), do: {binary_part(text, 0, byte_size(text) - 1), tokens}

  defp value(["{" | tokens]) do
    {items, tokens} = items(tokens, "}", [])
    {Map.new(Enum.chunk_every(items, 2), fn [key, value] -> {key, value} end), tokens}
  end

  defp value([_scalar | tokens]), do: {nil, tokens}

  defp items([last | tokens], last, items), do: {Enum.reverse(items), tokens}
  defp items(tokens, last, items), do: with({item, tokens} <- value(tokens), do: items(tokens, last, [item | items]))
end
