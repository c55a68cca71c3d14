defmodule Callboard.Schedule do
  @moduledoc false
  # Makes a client's delayed call. The HTTP/JSON API has no delays, so this calls
  # GatewayService.Invoke over gRPC-Web. The field numbers are those of gateway.proto.

  alias Callboard.{Client, Error, Gateway, HTTP, JSON, Milliseconds, Proto, Request}

  @path "/callboard.gateway.v1.GatewayService/Invoke"
  @headers [{"content-type", "application/grpc-web+proto"}]
  @message_frame 0
  @trailers_frame 0x80
  @async_mode 2
  @unavailable "14"

  @doc "Returns the name of the schedule that will make the call."
  @spec create(Client.t(), map(), keyword()) :: Callboard.result()
  def create(client, call, opts) do
    {due, opts} = Keyword.split(opts, [:delay, :at])
    opts = Keyword.put(opts, :idempotency_key, Gateway.idempotency_key!(opts))
    message = Proto.encode([due(Milliseconds.due!(due)) | invocation(client, call, opts)])
    body = <<@message_frame, byte_size(message)::32, message::binary>>
    Gateway.request(client, {"POST", @path, body}, opts, @headers, &result/2)
  end

  # With 0, the node would make the call at once and create no schedule.
  defp due(%{delay_ms: ms}), do: {10, max(ms, 1)}
  defp due(%{due_at_ms: ms}), do: {11, max(ms, 1)}
  defp due(_none), do: raise(ArgumentError, "pass :delay or :at")

  defp invocation(client, call, opts) do
    metadata = Request.metadata(opts[:metadata], "metadata")

    [
      {1, [{1, opts[:system] || client.system}, {2, call.type}, {3, call[:key]}]},
      {2, call.action},
      {12, if(is_map_key(call, :argument), do: JSON.encode(call.argument))},
      {5, opts[:idempotency_key]},
      {7, Gateway.timeout!(opts)},
      {9, @async_mode}
      | for({name, value} <- metadata, do: {8, [{1, name}, {2, value}]})
    ]
  end

  # The status is in the headers if the response has no message, and otherwise in the last frame.
  defp result({:ok, 200, headers, body}, origin) do
    frames = for <<kind, size::32, data::binary-size(size) <- body>>, into: %{}, do: {kind, data}
    fields = Map.merge(headers, trailers(frames[@trailers_frame] || ""))
    name = Proto.get(Proto.decode(frames[@message_frame]), 6, "")

    case {fields["grpc-status"], status(fields["grpc-status-details-bin"] || "")} do
      {"0", _status} when is_binary(name) and name != "" -> {:ok, name}
      {_code, [_ | _] = status} -> {:error, error(status)}
      {code, _none} -> {:error, unconfirmed(origin, code)}
    end
  end

  defp result(response, origin) do
    with {:ok, _json} <- Gateway.result(response, origin), do: {:error, unconfirmed(origin, nil)}
  end

  defp trailers(text) do
    for line <- String.split(text, "\r\n"),
        [name, value] <- [String.split(line, ":", parts: 2)],
        into: %{},
        do: {name, String.trim(value)}
  end

  defp status(base64) do
    case Base.decode64(base64, padding: false) do
      {:ok, bytes} -> Proto.decode(bytes)
      :error -> []
    end
  end

  # Converts a google.rpc.Status to its JSON form.
  defp error(status) do
    details =
      for any <- Proto.messages(status, 3), fields <- Proto.messages(any, 2) do
        type = Proto.get(any, 1, "")
        Map.put(detail(type, fields), "@type", type)
      end

    json = %{"code" => Proto.get(status, 1, 0), "message" => Proto.get(status, 2, "")}
    Error.from_status(Map.put(json, "details", details))
  end

  defp detail("type.googleapis.com/google.rpc.ErrorInfo", info) do
    metadata = Map.new(Proto.messages(info, 3), &{Proto.get(&1, 1, ""), Proto.get(&1, 2, "")})
    %{"reason" => Proto.get(info, 1, nil), "metadata" => metadata}
  end

  defp detail("type.googleapis.com/google.rpc.RetryInfo", info) do
    pause = Proto.decode(Proto.get(info, 1, ""))
    %{"retryDelay" => "#{Proto.get(pause, 1, 0) + Proto.get(pause, 2, 0) / 1.0e9}s"}
  end

  defp detail(_type, _fields), do: %{}

  defp unconfirmed(origin, code) do
    message =
      "#{HTTP.authority(origin)} did not confirm the delayed call " <>
        "(gRPC status #{code || "missing"}); check that it is a node's gateway address, " <>
        "and that every proxy in between passes gRPC-Web"

    Error.platform(:unavailable, "BAD_RESPONSE", message, retry: code == @unavailable)
  end
end
