defmodule Callboard.HTTP.Socket do
  @moduledoc false
  # Reads HTTP/1.1 messages from a passive TCP or TLS socket, with OTP's parser.

  alias Callboard.HTTP

  @max_line_bytes 65_536
  @max_headers 200
  @json_content {"content-type", "application/json"}

  defstruct [:raw, transport: :gen_tcp, buffer: "", deadline: :infinity]

  @type t :: %__MODULE__{}
  @type read(value) :: {:ok, value, t()} | {:error, term()}

  @spec options() :: list()
  def options do
    [:binary, active: false, nodelay: true, keepalive: true, buffer: 16_384] ++
      [send_timeout: 30_000, send_timeout_close: true]
  end

  @spec write(t(), iodata(), [{String.t(), String.t()}], binary()) :: :ok | {:error, term()}
  def write(socket, first_line, headers, body) do
    {type, headers} = List.keytake(headers, "content-type", 0) || {@json_content, headers}
    content = [type, {"content-length", "#{byte_size(body)}"}]
    lines = for {name, value} <- headers ++ content, do: [name, ": ", value, "\r\n"]
    socket.transport.send(socket.raw, [first_line, "\r\n", lines, "\r\n", body])
  end

  @spec close(t()) :: term()
  def close(socket), do: socket.transport.close(socket.raw)

  @spec read_head(t()) :: read({first_line :: tuple(), headers :: map()})
  def read_head(socket) do
    with {:ok, first_line, socket} <- packet(socket, :http_bin),
         {:ok, headers, socket} <- headers(socket, %{}, @max_headers),
         do: {:ok, {first_line, headers}, socket}
  end

  @spec read_body(t(), map(), integer()) :: read(binary())
  def read_body(socket, %{"transfer-encoding" => coding} = headers, limit) do
    if String.downcase(coding) == "chunked" and not is_map_key(headers, "content-length"),
      do: chunks(socket, "", limit),
      else: {:error, :malformed}
  end

  def read_body(socket, headers, limit) do
    with {:ok, size} <- size(headers["content-length"] || "0", 10, limit), do: take(socket, size)
  end

  @doc "Reads one chunk of a body. The last chunk is empty."
  @spec read_chunk(t(), integer()) :: read(binary())
  def read_chunk(socket, limit) do
    with {:ok, line, socket} <- packet(socket, :line),
         {:ok, size} <- size(hd(String.split(line, ";")), 16, limit),
         {:ok, data, socket} <- take(socket, size),
         {:ok, _trailers, socket} <-
           headers(socket, %{}, if(size == 0, do: @max_headers, else: 0)),
         do: {:ok, data, socket}
  end

  defp chunks(socket, body, limit) do
    case read_chunk(socket, limit - byte_size(body)) do
      {:ok, "", socket} -> {:ok, body, socket}
      {:ok, data, socket} -> chunks(socket, body <> data, limit)
      error -> error
    end
  end

  defp headers(socket, headers, allowed) do
    case packet(socket, :httph_bin) do
      {:ok, :http_eoh, socket} ->
        {:ok, headers, socket}

      {:ok, {:http_header, _, _, name, value}, socket} when allowed > 0 ->
        headers = Map.update(headers, String.downcase(name, :ascii), value, &"#{&1}, #{value}")
        headers(socket, headers, allowed - 1)

      {:ok, _other, _socket} ->
        {:error, :malformed}

      error ->
        error
    end
  end

  defp size(text, base, limit) do
    case Integer.parse(String.trim(text), base) do
      {size, ""} when size > limit -> {:error, :too_large}
      {size, ""} when size >= 0 -> {:ok, size}
      _other -> {:error, :malformed}
    end
  end

  defp packet(socket, type) do
    case :erlang.decode_packet(type, socket.buffer, packet_size: @max_line_bytes) do
      {:ok, {:http_error, _line}, _rest} -> {:error, :malformed}
      {:ok, packet, rest} -> {:ok, packet, %{socket | buffer: rest}}
      {:more, _size} -> with {:ok, socket} <- fill(socket), do: packet(socket, type)
      {:error, _reason} -> {:error, :malformed}
    end
  end

  defp take(socket, size) when byte_size(socket.buffer) >= size do
    {data, rest} = :erlang.split_binary(socket.buffer, size)
    {:ok, data, %{socket | buffer: rest}}
  end

  defp take(socket, size), do: with({:ok, socket} <- fill(socket), do: take(socket, size))

  defp fill(socket) do
    with {:ok, data} <- socket.transport.recv(socket.raw, 0, HTTP.remaining(socket.deadline)),
         do: {:ok, %{socket | buffer: socket.buffer <> data}}
  end
end
