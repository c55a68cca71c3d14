defmodule Callboard.Subscription do
  @moduledoc false
  # A process that reads server-sent events, sends them to its owner, and resumes after a failure.

  alias Callboard.{Client, Error, Gateway, HTTP, HTTP.Socket, JSON, Retry, Scope}

  # A node sends a keep-alive every 15 s.
  @silence_timeout 45_000
  @open_timeout 10_000
  @max_event_bytes 8 * 1024 * 1024
  @max_owner_queue 10_000
  @pause 100

  defstruct [:client, :owner, :query, :cursor, :deadline]

  @spec start(Client.t(), [String.t()], keyword()) :: {:ok, pid()} | {:error, Error.t()}
  def start(client, channels, opts) do
    opts = Keyword.validate!(opts, [:client, :system, :timeout, :resume])
    query = [system: opts[:system] || client.system] ++ Enum.map(channels, &{:channel, &1})

    state = %__MODULE__{
      client: client,
      owner: self(),
      query: query,
      cursor: opts[:resume],
      deadline: Gateway.deadline(opts)
    }

    {pid, monitor} = Scope.spawn_owned(fn -> run(state) end)

    receive do
      {:callboard, ^pid, first} ->
        Process.demonitor(monitor, [:flush])
        with :subscribed <- first, do: {:ok, pid}

      {:DOWN, ^monitor, :process, _pid, reason} ->
        exit(reason)
    end
  end

  @spec stop(pid()) :: :ok
  def stop(pid) do
    monitor = Process.monitor(pid)
    Process.exit(pid, :shutdown)

    receive do
      {:DOWN, ^monitor, :process, _pid, _reason} -> :ok
    end
  end

  # The owner is not linked, so it must be told about a crash, for example of its token function.
  defp run(state) do
    notify(state, follow(state))
  catch
    kind, reason ->
      message = Exception.format_banner(kind, reason, __STACKTRACE__)
      notify(state, {:error, Error.platform(:internal, "SUBSCRIPTION_FAILED", message)})
  end

  defp follow(state) do
    with {:ok, socket} <- Retry.run(state.client, state.deadline, &open(state, &1)) do
      state = read(state, socket, "")
      Socket.close(socket)
      Process.sleep(@pause + :rand.uniform(@pause))
      follow(state)
    end
  end

  defp open(state, origin) do
    query = state.query ++ if(state.cursor, do: [last_event_id: state.cursor], else: [])
    path = "/v1/channels?" <> URI.encode_query(query, :rfc3986)

    request =
      {"GET", path, [{"accept", "text/event-stream"} | Gateway.authorization(state.client)], ""}

    case HTTP.open(origin, request, min(state.deadline, HTTP.deadline(@open_timeout))) do
      {:ok, 200, %{"content-type" => "text/event-stream" <> _}, socket} ->
        {:ok, socket}

      {:ok, status, headers, socket} ->
        with {:ok, _json} <- Gateway.result(HTTP.finish(origin, status, headers, socket), origin),
             do: raise("#{HTTP.authority(origin)} did not respond with an event stream")

      error ->
        Gateway.result(error, origin)
    end
  end

  defp read(state, socket, pending) do
    socket = %{socket | deadline: min(state.deadline, HTTP.deadline(@silence_timeout))}

    case Socket.read_chunk(socket, @max_event_bytes - byte_size(pending)) do
      {:ok, data, socket} when data != "" ->
        {pending, events} = List.pop_at(String.split(pending <> data, "\n\n"), -1)
        events |> Enum.reduce(state, &event/2) |> read(socket, pending)

      {:error, :too_large} ->
        raise "an event exceeds #{@max_event_bytes} bytes"

      _ended ->
        state
    end
  end

  defp event(text, state) do
    lines = String.split(text, "\n")
    data = Enum.join(for("data: " <> data <- lines, do: data), "\n")
    cursor = List.last(for("id: " <> id <- lines, do: id), state.cursor)
    name = List.last(for("event: " <> name <- lines, do: name), "message")
    if data == "", do: state, else: deliver(%{state | cursor: cursor}, name, JSON.parse(data))
  end

  # Only the first connection has a deadline.
  defp deliver(%{deadline: deadline} = state, "subscribed", _data) when deadline != :infinity,
    do: notify(%{state | deadline: :infinity}, :subscribed)

  defp deliver(state, "missed", {:ok, json}), do: notify(state, {:missed, json["messages"]})

  defp deliver(state, "message", parsed) do
    {:ok, %{"channel" => channel, "message" => json}} = parsed
    await_capacity(state.owner)
    id = state.cursor |> String.split("/", parts: 2) |> List.last()
    message = %{channel: channel, data: JSON.load!(json, "message"), id: id, cursor: state.cursor}
    notify(state, {:message, message})
  end

  # The stream ends after an "error" event. The next connection shows whether the error is final.
  defp deliver(state, _other, _data), do: state

  defp await_capacity(owner) do
    with {_item, length} when length >= @max_owner_queue <-
           Process.info(owner, :message_queue_len) do
      Process.sleep(@pause)
      await_capacity(owner)
    end
  end

  defp notify(state, event) do
    send(state.owner, {:callboard, self(), event})
    state
  end
end
