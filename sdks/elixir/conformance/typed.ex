defmodule Conformance.Home do
  @moduledoc false
  use Callboard.Struct, city: :string
end

defmodule Conformance.Line do
  @moduledoc false
  use Callboard.Struct, name: :string
end

defmodule Conformance.Usual do
  @moduledoc false
  use Callboard.Struct,
    whole: :integer,
    real: :float,
    price: :decimal,
    at: :datetime,
    day: :date,
    clock: :time,
    span: :duration,
    id: :string,
    bytes: :bytes,
    colour: {:enum, [:RED, :BLUE]},
    marks: {:set, :string},
    names: {:map, :integer, :string},
    days: {:map, :date, :integer},
    some: {:optional, :integer},
    none: {:optional, :integer}
end

defmodule Conformance.Typed do
  @moduledoc false
  alias Conformance.{Home, Line, Usual}

  use Callboard.Struct,
    count: :integer,
    home: Home,
    lines: {:list, Line},
    usual: {:optional, Usual},
    any: :any

  use Callboard.Actor,
    name: "ConformanceTyped",
    state: %__MODULE__{count: 0, home: %Home{city: ""}, lines: []},
    state_version: 2,
    outcomes: :timer.hours(24),
    calls: [
      :edit,
      :usual,
      :leave,
      spoil: [reply: :any],
      look: [read_only: true],
      meddle: [read_only: true],
      differ: [read_only: true, argument: Usual],
      beat: [turn_timeout: :timer.minutes(5)],
      again: [retry: [attempts_max: 5, pause: 2_000, pause_max: 30_000, reasons: ["BUSY"]]]
    ]

  @usual %Usual{
    whole: 2 ** 53 + 1,
    real: 0.1,
    price: "12345678901234567890.125",
    at: ~U[2026-12-18 09:30:00.123Z],
    day: ~D[2026-12-18],
    clock: ~T[09:30:00],
    span: Duration.new!(hour: 1, minute: 30),
    id: "0193a0c4-0000-7000-8000-000000000001",
    bytes: <<0, 255, 254, 62>>,
    colour: :RED,
    marks: MapSet.new(~w(a b c d e)),
    names: %{7 => "seven"},
    days: %{~D[2026-12-18] => 3},
    some: 7
  }

  @impl true
  def migrate(version, json) do
    {count, json} = Map.pop!(json, Enum.at(["total", "sum"], version))
    {:ok, Map.merge(%{"count" => count, "home" => %{"city" => ""}, "lines" => []}, json)}
  end

  @impl true
  def handle_call({:edit, %{} = arg}, _ctx, state), do: look(Enum.reduce(arg, state, &edit/2))
  def handle_call({:look, _}, _ctx, state), do: look(state)
  def handle_call({:usual, _}, _ctx, state), do: {:reply, @usual, %{state | usual: @usual}}

  def handle_call({:meddle, _}, _ctx, state),
    do: {:reply, length(state.any) + 1, %{state | any: state.any ++ [0]}}

  def handle_call({:again, arg}, _ctx, _state) do
    opts = [code: :unavailable, retry: true, retry_after: arg["pause_ms"] || 0]
    {:error, Callboard.Error.new(arg["reason"], "try again", opts)}
  end

  def handle_call({:differ, usual}, _ctx, state),
    do: {:reply, %{argument: differ(usual), state: differ(state.usual || %{})}, state}

  # The BEAM has no NaN. Libraries represent it as an atom.
  def handle_call({:spoil, %{"where" => where, "value" => value}}, _ctx, state) do
    any = %{"list" => [0, 1, %{"price" => if(value == "nan", do: :nan, else: @usual.at)}]}
    if where == "state", do: {:noreply, %{state | any: any}}, else: {:reply, any, state}
  end

  def handle_call({:beat, %{"ms" => ms}}, ctx, state) do
    for _beat <- 1..ms//50 do
      :ok = Callboard.Context.heartbeat(ctx)
      Process.sleep(50)
    end

    {:reply, %{}, state}
  end

  def handle_call({:leave, _}, _ctx, state),
    do: {:reply, %{count: state.count + 1}, edit({"add", 1}, state), [:delete]}

  defp look(state), do: {:reply, Map.take(state, [:count, :any]), state}

  defp edit({"add", n}, state), do: %{state | count: state.count + n}
  defp edit({"city", city}, state), do: put_in(state.home.city, city)
  defp edit({"drop_line", true}, state), do: %{state | lines: Enum.drop(state.lines, 1)}
  defp edit({"any", any}, state), do: %{state | any: any}

  defp differ(usual) do
    for {name, value} <- Map.drop(@usual, [:__struct__, :__unknown__]),
        Map.fetch(usual, name) != {:ok, value},
        do: to_string(name)
  end
end
