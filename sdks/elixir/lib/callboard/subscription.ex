defmodule Callboard.Subscription do
  @moduledoc false
  # A process that reads server-sent events, sends them to its owner, and resumes after a failure.
  # Its feed is a struct whose module implements this behaviour: channels, a live query or a log.

  alias Callboard.{Client, Error, Gateway, HTTP, HTTP.Socket, JSON, Retry, Scope}

  # A node sends a keep-alive every 15 s.
  @silence_timeout 45_000
  # A node holds back the headers for up to 10 s while it waits for a query's first page.
  @open_timeout 12_000
  @max_event_bytes 8 * 1024 * 1024
  @pause 100

  @doc "Returns the request that opens or resumes the stream."
  @callback request(feed :: struct(), system :: String.t()) :: Gateway.request()
  @doc "Returns the events for the owner. The first `:subscribed` lets `start/3` return."
  @callback event(feed :: struct(), name :: String.t(), id :: String.t() | nil, json :: term()) ::
              {[term()], struct()}
  @doc "Returns the length of the owner's mailbox at which the subscription stops reading."
  @callback max_owner_queue() :: pos_integer()

  defstruct [:client, :owner, :system, :feed, :deadline, :error, delivered?: false]

  @spec start(Client.t(), struct(), keyword()) :: {:ok, pid()} | {:error, Error.t()}
  def start(client, feed, opts) do
    opts = Keyword.validate!(opts, [:client, :system, :timeout])

    state = %__MODULE__{
      client: client,
      owner: self(),
      system: opts[:system] || client.system,
      feed: feed,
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

  # After a stream has delivered events, the next connection shows whether its error is final.
  defp follow(state) do
    with {:ok, state} <- Retry.run(state.client, state.deadline, &connect(state, &1)) do
      Process.sleep(@pause + :rand.uniform(@pause))
      follow(%{state | error: nil, delivered?: false})
    end
  end

  # A node can refuse a subscription with an event, which counts as a failed attempt.
  defp connect(state, origin) do
    with {:ok, socket} <- open(state, origin) do
      state = read(state, socket, "")
      Socket.close(socket)
      if state.error && not state.delivered?, do: {:error, state.error}, else: {:ok, state}
    end
  end

  defp open(%{feed: %module{} = feed} = state, origin) do
    {method, path, body} = module.request(feed, state.system)
    headers = [{"accept", "text/event-stream"} | Gateway.authorization(state.client)]
    request = {method, path, headers, body}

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
    id = List.last(for "id: " <> id <- lines, do: id)
    name = List.last(for("event: " <> name <- lines, do: name), "message")
    if data == "", do: state, else: handle(state, name, id, JSON.parse(data))
  end

  # The stream ends after this event.
  defp handle(state, "error", _id, {:ok, json}), do: %{state | error: Error.from_status(json)}

  defp handle(%{feed: %module{} = feed} = state, name, id, {:ok, json}) do
    {events, feed} = module.event(feed, name, id, json)
    Enum.reduce(events, %{state | feed: feed, delivered?: true}, &deliver/2)
  end

  defp handle(_state, "message", _id, :error), do: raise("a message is not valid JSON")
  defp handle(state, _other, _id, :error), do: state

  # Only the first connection has a deadline.
  defp deliver(:subscribed, %{deadline: :infinity} = state), do: state
  defp deliver(:subscribed, state), do: notify(%{state | deadline: :infinity}, :subscribed)

  defp deliver(event, %{feed: %module{}} = state) do
    await_capacity(state.owner, module.max_owner_queue())
    notify(state, event)
  end

  defp await_capacity(owner, limit) do
    with {_item, length} when length >= limit <- Process.info(owner, :message_queue_len) do
      Process.sleep(@pause)
      await_capacity(owner, limit)
    end
  end

  defp notify(state, event) do
    send(state.owner, {:callboard, self(), event})
    state
  end
end
