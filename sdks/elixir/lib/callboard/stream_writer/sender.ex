defmodule Callboard.StreamWriter.Sender do
  @moduledoc false
  # Posts the values of one writer to the proxy in batches, as docs/stream-protocol.md describes.
  # The proxy repeats failed writes, and sends the turn's heartbeats.

  use GenServer
  alias Callboard.{Error, HTTP, JSON}

  @value_bytes_max 128 * 1024
  @batch_bytes_max 192 * 1024 - byte_size("[]")
  @queue_bytes_max 1024 * 1024
  @batch_interval 100

  # The callback URL in :uri is a credential. :unsent counts the queue and the batch in flight,
  # with a comma for each value. :waiting has the callers, each with the :unsent that it waits for.
  @derive {Inspect, except: [:uri]}
  defstruct [:uri, :fields, :error, :pause] ++
              [queue: :queue.new(), sequence: 0, unsent: 0, waiting: []] ++
              [sending?: false, closing?: false, stopped?: false, reported?: false]

  @doc "Starts a sender that ends with the calling process."
  @spec start(String.t(), map()) :: GenServer.on_start()
  def start(callback_url, fields) do
    fields = Map.put(fields, :writer, Base.encode16(:crypto.strong_rand_bytes(16)))

    GenServer.start(
      __MODULE__,
      {self(), %__MODULE__{uri: URI.parse(callback_url), fields: fields}}
    )
  end

  @impl true
  def init({owner, state}) do
    Process.monitor(owner)
    {:ok, state}
  end

  @impl true
  def handle_call(:stopped?, _from, state), do: {:reply, state.stopped?, state}
  def handle_call(:close, _from, %{reported?: true} = state), do: {:reply, :ok, state}
  def handle_call(:close, from, state), do: wait(%{state | closing?: true}, from, 0, :ok)

  # The empty batch replaces the earlier attempt, and reports an early stop.
  def handle_call(:open, from, state), do: wait(post(%{state | unsent: 1}, [], 1), from, 0, :ok)

  def handle_call({:write, _json, _size}, from, state) when state.stopped? or state.error != nil,
    do: wait(state, from, 0, :ok)

  def handle_call({:write, _json, _size}, _from, %{closing?: true} = state),
    do: {:reply, {:error, ArgumentError.exception("the stream's writer is closed")}, state}

  # The error may end the turn, so it waits until the earlier values are stored.
  def handle_call({:write, _json, size}, from, state) when size > @value_bytes_max do
    message = "a stream's value has #{size} bytes, and the limit is #{@value_bytes_max}"
    error = Error.platform(:invalid_argument, "PAYLOAD_TOO_LARGE", message <> "; split the value")
    wait(state, from, 0, {:error, error})
  end

  def handle_call({:write, json, size}, from, state) do
    queue = :queue.in({json, size + 1}, state.queue)
    wait(%{state | queue: queue, unsent: state.unsent + size + 1}, from, @queue_bytes_max, :ok)
  end

  @impl true
  def handle_info({:posted, size, {:ok, false}}, state),
    do: advance(%{state | sending?: false, unsent: state.unsent - size})

  def handle_info({:posted, _size, outcome}, state) do
    state = %{state | sending?: false, unsent: 0, queue: :queue.new()}

    case outcome do
      {:ok, true} -> advance(%{state | stopped?: true})
      {:error, error} -> advance(%{state | error: error})
    end
  end

  def handle_info({:timeout, timer, :pause}, %{pause: timer} = state),
    do: advance(%{state | pause: nil})

  def handle_info({:timeout, _replaced, :pause}, state), do: {:noreply, state}
  def handle_info({:DOWN, _ref, :process, _owner, _reason}, state), do: {:stop, :shutdown, state}

  defp wait(state, from, unsent, reply),
    do: advance(%{state | waiting: [{from, unsent, reply} | state.waiting]})

  defp advance(state) do
    {ready, waiting} = Enum.split_with(state.waiting, &(state.unsent <= elem(&1, 1)))
    failure = state.error && {:error, state.error}
    for {from, _unsent, reply} <- ready, do: GenServer.reply(from, failure || reply)
    reported? = state.reported? or (failure != nil and ready != [])
    {:noreply, post_if_due(%{state | waiting: waiting, reported?: reported?})}
  end

  defp post_if_due(state) when state.sending? or state.unsent == 0, do: state

  defp post_if_due(state)
       when state.pause == nil or state.closing? or state.unsent > @batch_bytes_max do
    {values, size, queue} = take(state.queue, [], 0)
    pause = :erlang.start_timer(@batch_interval, self(), :pause)
    post(%{state | queue: queue, pause: pause}, values, size)
  end

  defp post_if_due(state), do: state

  defp take(queue, values, size) do
    case :queue.out(queue) do
      {{:value, {json, bytes}}, rest} when size + bytes <= @batch_bytes_max ->
        take(rest, [json | values], size + bytes)

      _full_or_empty ->
        {Enum.reverse(values), size, queue}
    end
  end

  defp post(%{uri: uri} = state, values, size) do
    sender = self()
    batch = Map.merge(state.fields, %{sequence: state.sequence, values: values})
    spawn_link(fn -> send(sender, {:posted, size, request(uri, JSON.encode(batch))}) end)
    %{state | sending?: true, sequence: state.sequence + 1}
  end

  defp request(uri, body) do
    case HTTP.request(HTTP.origin(uri), {"POST", uri.path <> "/stream", [], body}, :infinity) do
      {:ok, status, _headers, body} -> outcome(status, JSON.parse(body))
      {:error, reason} -> lost(HTTP.describe(reason))
    end
  end

  defp outcome(200, {:ok, %{"reply" => %{"stopped" => stopped?}}}), do: {:ok, stopped?}
  defp outcome(_status, {:ok, %{"error" => %{} = error}}), do: {:error, Error.from_proxy(error)}
  defp outcome(status, _body), do: lost("HTTP status #{status}")

  defp lost(cause) do
    message = "a write to a stream did not reach the proxy (#{cause}); check its --callback-url"
    {:error, Error.platform(:unavailable, "CONNECTION_LOST", message, retry: true)}
  end
end
