defmodule Conformance.Event do
  @moduledoc false
  use Callboard.Struct, name: :string
end

defmodule Conformance.Second do
  @moduledoc false
  alias Conformance.Event

  use Callboard.Struct,
    title: [type: :string, default: ""],
    limit: [type: :integer, default: 2],
    counts: [type: {:map, :string, :integer}, default: %{}],
    events: [type: {:list, Event}, default: []],
    reminders: [type: :integer, default: 0]

  use Callboard.Actor,
    name: "ConformanceSecond",
    state: %__MODULE__{},
    state_version: 1,
    calls: [:remind, record: [argument: Event]]

  @impl true
  def migrate(0, json) do
    {title, json} = Map.pop!(json, "name")
    {:ok, Map.put(json, "title", title)}
  end

  @impl true
  def handle_call({:record, event}, _ctx, state) do
    counts = Map.update(state.counts, event.name, 1, &(&1 + 1))
    events = Enum.take(state.events ++ [event], -state.limit)
    timer = {:set_timer, :reminder, :remind, delay: Duration.new!(hour: 1)}
    {:reply, :ok, %{state | counts: counts, events: events}, [timer]}
  end

  def handle_call({:remind, _}, _ctx, state) do
    state = %{state | reminders: state.reminders + 1}
    summary = Map.take(state, [:title, :limit, :counts, :reminders])
    {:reply, Map.put(summary, :names, Enum.map(state.events, & &1.name)), state}
  end
end
