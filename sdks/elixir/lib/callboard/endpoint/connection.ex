defmodule Callboard.Endpoint.Connection do
  @moduledoc false
  # Serves the requests of one connection, until it closes or the endpoint sends :drain.

  require Logger
  alias Callboard.{Handler, HTTP, HTTP.Socket}

  @idle_timeout 120_000
  @read_timeout 30_000
  @linger_timeout 2_000
  @accept_pause 500

  @spec accept(pid(), :gen_tcp.socket(), map()) :: term()
  def accept(endpoint, listener, config) do
    case :gen_tcp.accept(listener) do
      {:ok, raw} ->
        send(endpoint, :accepted)
        :inet.setopts(raw, active: :once)
        await(%Socket{raw: raw}, config)
        :gen_tcp.close(raw)

      {:error, reason} when reason in [:closed, :einval] ->
        :ok

      {:error, reason} ->
        Logger.error(
          "Callboard.Endpoint cannot accept connections: #{:inet.format_error(reason)}"
        )

        Process.sleep(@accept_pause)
        accept(endpoint, listener, config)
    end
  end

  # Except while a request is read, the socket is active, so that its closing arrives as a message.
  defp await(%{raw: raw, buffer: buffer} = socket, config) do
    if buffer != "", do: :inet.setopts(raw, active: false)

    receive do
      {:tcp, ^raw, data} -> serve(%{socket | buffer: buffer <> data}, config)
      {:tcp_closed, ^raw} -> :ok
      :drain -> :ok
    after
      if(buffer == "", do: @idle_timeout, else: 0) -> if buffer != "", do: serve(socket, config)
    end
  end

  defp serve(%{raw: raw} = socket, config) do
    socket = %{socket | deadline: HTTP.deadline(@read_timeout)}

    with {:ok, {{:http_request, method, _path, version}, headers}, socket} <-
           Socket.read_head(socket),
         {:ok, body, socket} <- Socket.read_body(socket, headers, config.max_body),
         :ok <- :inet.setopts(raw, active: :once) do
      response =
        Handler.handle(config.handler, "#{method}", headers, body, cancel_on: {:tcp_closed, raw})

      keep? = version == {1, 1} and headers["connection"] != "close" and not draining?()

      extra =
        if "#{method}" == "GET" and elem(response, 0) == 200,
          do: Handler.manifest_headers(config.handler),
          else: []

      if respond(socket, response, keep?, extra) == :ok and keep?, do: await(socket, config)
    else
      {:error, :too_large} ->
        reject(socket, 413, "the body exceeds :max_body (#{config.max_body} bytes)")

      {:error, :timeout} ->
        reject(socket, 408, "the request took more than #{@read_timeout} ms")

      _malformed ->
        reject(socket, 400, "the request is not valid HTTP/1.1")
    end
  end

  defp draining? do
    receive do
      :drain -> true
    after
      0 -> false
    end
  end

  defp respond(socket, {status, body}, keep?, headers \\ []) do
    Socket.write(
      socket,
      "HTTP/1.1 #{status} ",
      if(keep?, do: headers, else: [{"connection", "close"} | headers]),
      body
    )
  end

  # Closing with unread data would reset the connection, and the sender could miss the response.
  defp reject(socket, status, message) do
    respond(socket, Handler.reject(status, message), false)
    :gen_tcp.shutdown(socket.raw, :write)
    discard(socket.raw, HTTP.deadline(@linger_timeout))
  end

  defp discard(raw, deadline) do
    with timeout when timeout > 0 <- HTTP.remaining(deadline),
         {:ok, _data} <- :gen_tcp.recv(raw, 0, timeout),
         do: discard(raw, deadline)
  end
end
