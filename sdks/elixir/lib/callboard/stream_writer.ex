defmodule Callboard.StreamWriter do
  @moduledoc """
  Writes one part of a `Callboard.ResumableStream`. If the turn or the step is repeated, its new
  attempt replaces the part.

      out = Callboard.StreamWriter.open!(ctx, {Reply, "r1"})
      Enum.each(["Roses", " are", " red"], &Callboard.StreamWriter.write!(out, &1))

  The SDK closes the writer when the action or the step returns. Only their own process can open a
  writer, but tasks may use it.
  """

  alias Callboard.{Context, Definition, JSON, Request, ResumableStream, Workflow}
  alias Callboard.StreamWriter.Sender

  defstruct [:sender, :value_type]

  @opaque t :: %__MODULE__{sender: pid()}

  @doc """
  Opens a writer in an action, with its context, or in the body of a step, with the workflow's
  handle. An action's stream ends when the turn commits, unless you pass `end: false`. A workflow
  calls `Callboard.Workflow.end_stream!/4`.
  """
  @spec open!(Context.t() | Workflow.t(), ResumableStream.stream(), keyword()) :: t()
  def open!(owner, {type, _key} = stream, opts \\ []) do
    opts = Keyword.validate!(opts, end: true)
    {url, part} = scope!(owner)
    target = Map.take(Request.new(stream, :write), [:type, :key])
    opened = Process.get(__MODULE__, [])
    count = Enum.count(opened, &(&1.target == target)) + 1
    part = if count == 1, do: part, else: "#{part}##{count}"
    {:ok, sender} = Sender.start(url, Map.put(target, :part, part))
    request!(sender, :open)
    ending = if opts[:end], do: [{:cast, stream, :end}], else: []
    Process.put(__MODULE__, opened ++ [%{target: target, sender: sender, effects: ending}])
    %__MODULE__{sender: sender, value_type: Definition.value_type(type) || :message}
  end

  @doc """
  Queues a value, or drops it if the stream was stopped. It blocks while more than 1 MiB is queued,
  and raises the `Callboard.Error` of an earlier batch.
  """
  @spec write!(t(), term()) :: :ok
  def write!(writer, value) do
    json = JSON.dump!(value, "value", writer.value_type)
    request!(writer.sender, {:write, json, byte_size(JSON.encode(json))})
  end

  @doc "Returns whether a caller has stopped the stream. The writer learns that with its next batch."
  @spec stopped?(t()) :: boolean()
  def stopped?(writer), do: GenServer.call(writer.sender, :stopped?, :infinity)

  @doc "Waits until all values are stored. It raises an error that `write!/2` has not raised."
  @spec close!(t()) :: :ok
  def close!(writer), do: request!(writer.sender, :close)

  @doc false
  @spec enter_step(String.t(), String.t()) :: term()
  def enter_step(callback_url, name), do: Process.put({__MODULE__, :step}, {callback_url, name})

  # Returns the side effects that end the streams. If the action or the step fails instead, its
  # process ends, and the senders drop their values.
  @doc false
  @spec close_all!() :: [Callboard.Actor.effect()]
  def close_all! do
    Enum.flat_map(Process.get(__MODULE__, []), fn writer ->
      request!(writer.sender, :close)
      writer.effects
    end)
  end

  # A repeated turn or step must give each writer the same part. Tasks would race for the names.
  defp scope!(%{private: %{pid: pid, url: url}} = ctx) when pid == self(),
    do: {url, ctx.request_id}

  defp scope!(_owner) do
    Process.get({__MODULE__, :step}) ||
      raise ArgumentError, "only the process of an action or of a step's body can open a stream"
  end

  defp request!(sender, request) do
    with {:error, error} <- GenServer.call(sender, request, :infinity), do: raise(error)
  end
end
