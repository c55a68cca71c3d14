defmodule Callboard.HTTP do
  @moduledoc false
  # An HTTP/1.1 client. OTP's :httpc does not fit: it normalizes an actor key such as ".." out of
  # the path, and repeats a 503 response on its own, which would prevent failover.

  alias Callboard.HTTP.{Pool, Socket}

  @connect_timeout 3_000
  @max_response_bytes 16 * 1024 * 1024

  @type origin :: %{host: String.t(), port: :inet.port_number(), tls: keyword() | nil}
  @type request :: {method :: String.t(), path :: String.t(), headers :: list(), binary()}
  @type response :: {:ok, status :: integer(), headers :: map(), binary()} | {:error, term()}
  @type deadline :: integer() | :infinity

  @spec origin(URI.t(), keyword()) :: origin()
  def origin(uri, tls \\ []),
    do: %{host: uri.host, port: uri.port, tls: if(uri.scheme == "https", do: tls)}

  @spec authority(%{:host => String.t(), :port => integer(), optional(:tls) => term()}) ::
          String.t()
  def authority(%{host: host, port: port}),
    do: if(host =~ ":", do: "[#{host}]:#{port}", else: "#{host}:#{port}")

  @spec deadline(timeout()) :: deadline()
  def deadline(:infinity), do: :infinity
  def deadline(timeout), do: System.monotonic_time(:millisecond) + timeout

  @spec remaining(deadline()) :: timeout()
  def remaining(:infinity), do: :infinity
  def remaining(deadline), do: max(deadline - System.monotonic_time(:millisecond), 0)

  @spec request(origin(), request(), deadline()) :: response()
  def request(origin, request, deadline) do
    with {:ok, status, headers, socket} <- open(origin, request, deadline),
         do: finish(origin, status, headers, socket)
  end

  @doc "Sends a request and reads the head of the response."
  @spec open(origin(), request(), deadline()) ::
          {:ok, integer(), map(), Socket.t()} | {:error, term()}
  def open(origin, {method, path, headers, body}, deadline) do
    with {:ok, socket} <- with(:none <- Pool.checkout(origin), do: connect(origin, deadline)) do
      # If the write fails, the server's early response or TLS alert explains why.
      Socket.write(
        socket,
        "#{method} #{path} HTTP/1.1",
        [{"host", authority(origin)} | headers],
        body
      )

      case Socket.read_head(%{socket | deadline: deadline}) do
        {:ok, {{:http_response, _, status, _}, headers}, socket} -> {:ok, status, headers, socket}
        {:ok, _request, _socket} -> abandon(socket, :malformed)
        {:error, reason} -> abandon(socket, reason)
      end
    end
  end

  @doc "Reads the body of an opened response, and releases the connection."
  @spec finish(origin(), integer(), map(), Socket.t()) :: response()
  def finish(origin, status, headers, socket) do
    case Socket.read_body(socket, headers, @max_response_bytes) do
      {:ok, body, socket} ->
        framed? = status == 204 || headers["content-length"] || headers["transfer-encoding"]
        reusable? = framed? && socket.buffer == "" && headers["connection"] != "close"
        if reusable?, do: Pool.checkin(origin, socket), else: Socket.close(socket)
        {:ok, status, headers, body}

      {:error, reason} ->
        abandon(socket, reason)
    end
  end

  @spec describe(term()) :: String.t()
  def describe(:closed), do: "the connection was closed"
  def describe(:timeout), do: "no response in time"

  def describe(:malformed),
    do: "the response is not HTTP; check the port, and whether it needs https://"

  def describe(:too_large), do: "the response exceeds #{@max_response_bytes} bytes"

  def describe(reason),
    do: reason |> :ssl.format_error() |> to_string() |> String.replace("\n", "")

  defp abandon(socket, reason) do
    Socket.close(socket)
    {:error, reason}
  end

  defp connect(origin, deadline) do
    name = String.to_charlist(origin.host)

    case :inet.parse_address(name) do
      {:ok, ip} ->
        connect(origin, ip, [], deadline)

      {:error, _not_an_ip} ->
        with {:error, :nxdomain} <- connect(origin, name, [], deadline),
             do: connect(origin, name, [:inet6], deadline)
    end
  end

  defp connect(origin, host, family, deadline) do
    {transport, tls} = if origin.tls, do: {:ssl, tls_options(origin.tls)}, else: {:gen_tcp, []}
    # Without the linger option, closing waits for a server that has stopped reading.
    options = family ++ Socket.options() ++ [linger: {true, 0}] ++ tls
    timeout = min(remaining(deadline), @connect_timeout)

    with {:ok, raw} <- transport.connect(host, origin.port, options, timeout),
         do: {:ok, %Socket{transport: transport, raw: raw}}
  end

  defp tls_options(files) do
    roots = if files[:cacertfile], do: [], else: [cacerts: :public_key.cacerts_get()]
    wildcards = [match_fun: :public_key.pkix_verify_hostname_match_fun(:https)]

    [verify: :verify_peer, customize_hostname_check: wildcards, log_level: :error] ++
      roots ++ files
  end
end
