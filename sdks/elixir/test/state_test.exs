defmodule Callboard.StateTest do
  @moduledoc "Runs turns on stored states. The JSON has single quotes, to avoid escapes."
  use ExUnit.Case, async: true
  alias Callboard.Handler

  @early "'2026-12-18T09:30:00.754421911Z'"
  @late "'2026-12-18T11:30:00.754421999+02:00'"

  defmodule Visit do
    use Callboard.Struct, at: {:optional, :datetime}, n: :integer
  end

  defmodule Diary do
    use Callboard.Struct,
      limit: :integer,
      counts: {:optional, {:map, :string, :integer}},
      trial: {:optional, :integer},
      new: [type: :boolean, default: false],
      last: Visit,
      visits: [type: {:list, Visit}, default: []],
      times: [type: {:set, :datetime}, default: MapSet.new()],
      by_time: [type: {:map, :datetime, :integer}, default: %{}],
      ranking: [type: {:ordered_map, :string, :integer}, default: []],
      any: :any

    use Callboard.Actor,
      name: "T",
      state: %__MODULE__{limit: 2, counts: %{}, trial: 14, new: true, last: %Visit{n: 7}},
      state_version: 1,
      casts: [:run]

    @impl true
    def migrate(0, json), do: {:ok, %{"ranking" => json["scores"], "any" => json["any"]}}

    @impl true
    def handle_cast({:run, id}, _ctx, state),
      do: {:noreply, :persistent_term.get({Probe, id}).(state)}
  end

  defmodule Identified do
    use Callboard.Struct, id: :integer

    use Callboard.Actor,
      name: "T",
      state: %__MODULE__{id: System.unique_integer()},
      state_version: 1,
      casts: [:run]

    @impl true
    def handle_cast({:run, _}, _ctx, state), do: {:noreply, state}
  end

  defp edit(stored, fun, opts \\ []) do
    {:run, id} = Probe.run(fun)
    handler = Handler.new(actors: [opts[:actor] || Diary], secret: :none)

    turn =
      "{'actor':{'type':'T'},'action':'run','argument':#{id}," <>
        "'state':#{stored},'state_version':#{opts[:version] || 1}}"

    {200, result} = Handler.handle(handler, "POST", [], String.replace(turn, "'", "\""))
    String.replace(result, "\"", "'")
  end

  defp touch(state), do: %{state | limit: state.limit + 1}

  test "a stored actor receives added fields from the initial state" do
    result = edit("{'last':{}}", &touch/1)

    for text <- ["'limit':3", "'counts':{}", "'n':7", "'trial':null", "'new':false"],
        do: assert(result =~ text)

    assert edit("{'counts':null}", &touch/1) =~ "'counts':null"
  end

  test "an added field is stored at once only if its default varies" do
    assert edit("{}", & &1) == "{}"
    assert edit("{}", & &1, actor: Identified) =~ "'state':{'id':"
  end

  test "a turn that only reorders a map is stored" do
    assert edit("{'ranking':{'a':1,'b':2}}", &%{&1 | ranking: Enum.reverse(&1.ranking)}) =~
             "'ranking':{'b':2,'a':1}"
  end

  test "the stored order of a map survives other changes, and a migration" do
    fields = [
      "'any':[{'z':1,'a':{'y':1.10,'b':2}}]",
      "'counts':{'z':1,'a':2}",
      "'x':{'z':1,'a':2}"
    ]

    result = edit("{#{Enum.join(fields, ",")}}", &touch/1)
    for field <- fields, do: assert(result =~ field)

    assert edit("{'counts':{'z':1,'b':2}}", &put_in(&1.counts["a"], 3)) =~ "{'z':1,'b':2,'a':3}"

    result = edit("{'scores':{'z':1,'a':2},'any':{'a':1,'z':1}}", &touch/1, version: 0)
    assert result =~ "'ranking':{'z':1,'a':2}"
    assert result =~ "'any':{'a':1,'z':1}"
  end

  test "an untouched timestamp keeps its digits and its offset" do
    [first, second] = ["{'at':#{@early},'n':1}", "{'at':#{@late},'n':2}"]
    visits = "{'visits':[#{first},#{second}]}"
    assert edit(visits, &%{&1 | visits: Enum.reverse(&1.visits)}) =~ "[#{second},#{first}]"

    assert edit(visits, &%{&1 | visits: Enum.map(&1.visits, fn v -> %{v | n: 0} end)}) =~
             "[{'at':#{@early},'n':0},{'at':#{@late},'n':0}]"

    last = "{'last':#{first}}"
    assert edit(last, &%{&1 | visits: [&1.last], last: %Visit{n: 0}}) =~ "[#{first}]"
    assert edit(last, &put_in(&1.last.at, DateTime.add(&1.last.at, 1))) =~ "01.754421Z'"

    for field <- ["'times':[#{@late}]", "'by_time':{#{@late}:1}"],
        do: assert(edit("{#{field}}", &touch/1) =~ field)
  end

  test "a new element does not inherit the fields of the one that it displaces" do
    cap = &%{&1 | visits: tl(&1.visits) ++ [%Visit{n: 1}]}

    assert edit("{'visits':[{'n':1,'old':1},{'n':2,'old':2}]}", cap) =~
             "[{'at':null,'n':2,'old':2},{'at':null,'n':1}]"
  end
end
