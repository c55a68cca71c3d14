defmodule Callboard.Gateway do
  @moduledoc false
  # The requests and responses of a node's HTTP/JSON API.

  alias Callboard.{Client, Error, HTTP, JSON, Milliseconds, Request, Retry}

  @default_timeout 30_000
  # The node's own error at the deadline says more than a local timeout.
  @response_grace 500
  @max_body_bytes 4 * 1024 * 1024
  # The node does not pass these headers to the action.
  @reserved ~w(accept accept-encoding authorization connection content-encoding content-length
               content-type cookie expect host idempotency-key keep-alive origin prefer priority
               referer te trailer transfer-encoding upgrade user-agent x-grpc-web x-user-agent)
  @reserved_prefixes ~w(access-control- callboard- connect- grpc- proxy- sec-)

  @type request :: {method :: String.t(), path :: String.t(), body :: binary()}
  @type reader :: (HTTP.response(), HTTP.origin() -> Callboard.result())

  @spec invoke(Client.t(), map(), list(), keyword()) :: Callboard.result()
  def invoke(client, call, headers, opts) do
    path = path([opts[:system] || client.system, call.type, call[:key], call.action])
    body = if is_map_key(call, :argument), do: JSON.encode(call.argument), else: ""
    request(client, {"POST", path, body}, opts, headers)
  end

  @spec publish(Client.t(), String.t(), term(), keyword()) :: Callboard.result()
  def publish(client, channel, message, opts) do
    path = "/v1/channels/#{escape(channel)}?system=#{escape(opts[:system] || client.system)}"
    request(client, {"POST", path, JSON.encode(JSON.dump!(message, "message"))}, opts)
  end

  @doc "Sends a request with retries. `read` converts the response of each attempt."
  @spec request(Client.t(), request(), keyword(), list(), reader()) :: Callboard.result()
  def request(client, request, opts, headers \\ [], read \\ &result/2)

  def request(_client, {_method, _path, body}, _opts, _headers, _read)
      when byte_size(body) > @max_body_bytes do
    message =
      "the value has #{byte_size(body)} bytes, but a request is limited to #{@max_body_bytes}"

    {:error, Error.platform(:invalid_argument, "PAYLOAD_TOO_LARGE", message)}
  end

  def request(client, {method, path, body}, opts, headers, read) do
    opts = Keyword.validate!(opts, [:client, :system, :timeout, :idempotency_key, :metadata])
    key = {"idempotency-key", idempotency_key!(opts)}

    headers =
      [key | headers] ++ Enum.map(Request.metadata(opts[:metadata], "metadata"), &metadata/1)

    deadline = deadline(opts)

    Retry.run(client, deadline, fn origin ->
      timeout = {"callboard-timeout", "#{max(HTTP.remaining(deadline), 1)}ms"}
      request = {method, path, [timeout | authorization(client)] ++ headers, body}
      origin |> HTTP.request(request, deadline + @response_grace) |> read.(origin)
    end)
  end

  @spec path([String.t() | nil]) :: String.t()
  def path(segments),
    do: for(segment <- segments, segment, into: "/v1", do: "/" <> escape(segment))

  # Dots are escaped so that a reverse proxy does not take the key ".." for a directory.
  @spec escape(String.t()) :: String.t()
  def escape(segment), do: URI.encode(segment, &(URI.char_unreserved?(&1) and &1 != ?.))

  @spec deadline(keyword()) :: HTTP.deadline()
  def deadline(opts), do: HTTP.deadline(timeout!(opts))

  @spec timeout!(keyword()) :: pos_integer()
  def timeout!(opts), do: Milliseconds.timeout!(Keyword.get(opts, :timeout, @default_timeout))

  @doc "Returns the validated option, or a new key."
  @spec idempotency_key!(keyword()) :: String.t()
  def idempotency_key!(opts), do: elem(idempotency_key(opts[:idempotency_key] || uuid7()), 1)

  @spec authorization(Client.t()) :: list()
  def authorization(%{token: nil}), do: []

  def authorization(%{token: token}) do
    token = if is_function(token), do: String.trim(token.()), else: token
    [header("authorization", "Bearer " <> token)]
  end

  @spec result(HTTP.response(), HTTP.origin()) :: Callboard.result()
  def result({:ok, status, _headers, body}, origin) do
    case JSON.parse(body) do
      {:ok, json} when status in 200..299 ->
        {:ok, json}

      {:ok, %{"code" => code, "message" => _} = json} when code in 1..16 ->
        {:error, Error.from_status(json)}

      _other when status in [408, 429, 502, 503, 504] ->
        lost(origin, "HTTP status #{status}")

      _other ->
        failure(origin, "BAD_RESPONSE", "unexpected response with HTTP status #{status}")
    end
  end

  def result({:error, {kind, _detail} = reason}, origin) when kind in [:tls_alert, :options],
    do: failure(origin, "TLS_FAILED", HTTP.describe(reason))

  def result({:error, :too_large}, origin),
    do: failure(origin, "BAD_RESPONSE", HTTP.describe(:too_large))

  def result({:error, reason}, origin), do: lost(origin, HTTP.describe(reason))

  defp lost(origin, cause), do: failure(origin, "CONNECTION_LOST", cause, retry: true)

  defp failure(origin, reason, cause, opts \\ []),
    do:
      {:error, Error.platform(:unavailable, reason, "#{HTTP.authority(origin)}: #{cause}", opts)}

  defp idempotency_key(""), do: raise(ArgumentError, ":idempotency_key is empty")

  # The node strips these quotation marks, which would make different keys equal.
  defp idempotency_key(key) do
    if is_binary(key) and key =~ ~r/\A"|"\z/,
      do: raise(ArgumentError, ":idempotency_key must not start or end with a quotation mark")

    header("idempotency-key", key)
  end

  defp metadata({name, value}) do
    if name in @reserved or String.starts_with?(name, @reserved_prefixes) or
         not (name =~ ~r/\A[a-z0-9_.-]+\z/),
       do:
         raise(
           ArgumentError,
           "the metadata name #{inspect(name)} is reserved, or not in a-z0-9_.-"
         )

    header(name, value)
  end

  defp header(name, value) do
    if is_binary(value) and value == String.trim(value) and not (value =~ ~r/[^ -~]/),
      do: {name, value},
      else: raise(ArgumentError, "#{name} must be printable ASCII without surrounding spaces")
  end

  defp uuid7 do
    <<high::12, low::62, _::6>> = :crypto.strong_rand_bytes(10)
    bytes = <<System.os_time(:millisecond)::48, 7::4, high::12, 2::2, low::62>>
    <<a::binary-4, b::binary-2, c::binary-2, d::binary-2, e::binary>> = bytes
    Enum.map_join([a, b, c, d, e], "-", &Base.encode16(&1, case: :lower))
  end
end
