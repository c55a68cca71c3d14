defmodule Callboard.Log do
  @moduledoc false
  # A range of an actor's log. As the feed of a subscription, it starts after the latest entry.

  @behaviour Callboard.Subscription
  alias Callboard.{Client, Context, Gateway, JSON, Request}

  @max_owner_queue 10_000

  defstruct [:call, :range, :value_type, :bounds]

  @type t :: %__MODULE__{}

  @doc "Returns the range that the options in `names` select, and the remaining options."
  @spec new(Callboard.actor(), keyword(), [atom()]) :: {t(), keyword()}
  def new(actor, opts, names) do
    {range, opts} = Request.take_fields(opts, names)
    # Nodes before release 0.2.0 reject the field, even if it is false.
    range = if range["deletions"], do: range, else: Map.delete(range, "deletions")
    {value_type, opts} = Keyword.pop(opts, :as, :any)
    {%__MODULE__{call: Request.new(actor, "$log"), range: range, value_type: value_type}, opts}
  end

  @spec read(Context.t() | Client.t(), t(), keyword()) :: Callboard.result()
  def read(%Context{} = ctx, log, opts),
    do: Context.read(ctx, Map.put(log.call, :argument, log.range), [as: page_type(log)] ++ opts)

  def read(client, log, opts) do
    with {:ok, json} <-
           Gateway.request(client, request(log, opts[:system] || client.system), opts),
         do: Request.reply(json, page_type(log))
  end

  @impl true
  def request(%{call: call, range: range}, system),
    do:
      {"GET", "#{Gateway.path([system, call.type, call[:key]])}/:log?#{URI.encode_query(range)}",
       ""}

  @impl true
  def event(log, "message", _id, json) do
    %{entries: entries} = page = JSON.load!(json, "page", page_type(log))
    last = List.last(entries)
    range = if last, do: Map.put(log.range, "after", last.position), else: log.range
    bounds = if log.range["deletions"], do: Map.take(page, [:first_position, :exists])
    changes = if bounds == log.bounds, do: [], else: [bounds: bounds]
    events = [:subscribed | changes] ++ Enum.map(entries, &{:entry, &1})
    {events, %{log | range: range, bounds: bounds}}
  end

  def event(log, _other, _id, _json), do: {[], log}

  @impl true
  def max_owner_queue, do: @max_owner_queue

  defp page_type(log) do
    entry = [position: :integer, time: :datetime, value: log.value_type]
    encoded = [content_type: :any, type_url: :any, data: {:optional, :bytes}]
    bounds = if log.range["deletions"], do: [first_position: :integer, exists: :boolean], else: []
    {:object, [entries: {:list, {:object, entry ++ encoded}}, more: :boolean] ++ bounds}
  end
end
