defmodule Callboard.EvolutionTest do
  @moduledoc "Runs turns on another version's states. The JSON has single quotes, to avoid escapes."
  use ExUnit.Case, async: true
  import ExUnit.CaptureLog
  alias Callboard.Handler

  @loans "{'loans':[{'n':1,'old':1},{'n':2,'old':2},{'n':3}],'old':0}"

  defmodule Loan, do: use(Callboard.Struct, n: :integer)
  defmodule Note, do: use(Callboard.Struct, n: :integer)

  defmodule Member do
    use Callboard.Struct,
      loans: [type: {:list, Loan}, default: []],
      set: [type: {:set, Loan}, default: MapSet.new()],
      shelves: [type: {:ordered_map, :string, {:map, :integer, Loan}}, default: []]

    use Callboard.Actor,
      name: "T",
      state: %__MODULE__{},
      unknown_fields: :hidden,
      calls: [run: [argument: Loan]]

    @impl true
    def handle_call({:run, loan}, ctx, state), do: Callboard.EvolutionTest.run(ctx, state, loan)
  end

  defmodule Notebook do
    use Callboard.Struct, notes: [type: {:list, Note}, default: []]
    use Callboard.Actor, name: "T", state: %__MODULE__{}, calls: [:run]

    @impl true
    def handle_call({:run, _}, ctx, state), do: Callboard.EvolutionTest.run(ctx, state, nil)
  end

  defmodule Stats do
    use Callboard.Actor,
      name: "T",
      state: %{"visits" => 0, "days" => %{"mon" => 0}},
      fill_missing: true,
      calls: [:run]

    @impl true
    def handle_call({:run, _}, ctx, state), do: Callboard.EvolutionTest.run(ctx, state, nil)
  end

  def run(ctx, state, argument) do
    {reply, state} = :persistent_term.get({Probe, String.to_integer(ctx.key)}).(state, argument)
    {:reply, reply, state}
  end

  # The argument comes from a caller that still sends the removed field.
  defp turn(actor \\ Member, stored, fun) do
    {:run, id} = Probe.run(fun)
    handler = Handler.new(actors: [actor], secret: :none)

    turn =
      "{'actor':{'type':'T','key':'#{id}'},'action':'run','argument':{'n':1,'old':9}," <>
        "'state':#{stored}}"

    {200, result} = Handler.handle(handler, "POST", [], String.replace(turn, "'", "\""))
    String.replace(result, "\"", "'")
  end

  defp edit(actor \\ Member, stored, fun),
    do: turn(actor, stored, fn state, _ -> {nil, fun.(state)} end)

  defp edit_loans(stored \\ @loans, fun), do: edit(stored, &%{&1 | loans: fun.(&1.loans)})

  test "a stored struct with a removed field equals a new one" do
    fresh = %Member{loans: [%Loan{n: 1}, %Loan{n: 2}, %Loan{n: 3}]}
    assert turn(@loans, &{[&1 === fresh, &2 in &1.loans], &1}) == "{'reply':[true,true]}"
    assert edit_loans(&List.delete(&1, %Loan{n: 1})) =~ "[{'n':2,'old':2},{'n':3}],'old':0"
    refute turn(@loans, fn s, _ -> {s, s} end) =~ "old"
  end

  test "hidden fields follow their struct, and do not pass to another" do
    renumber = fn loans ->
      :erlang.garbage_collect()
      loans |> Enum.reverse() |> Enum.with_index(&%{&1 | n: &2 + 1})
    end

    assert edit_loans(@loans, &(renumber.(&1) ++ [%Loan{n: 1}])) =~
             "[{'n':1},{'n':2,'old':2},{'n':3,'old':1},{'n':1}]"

    assert edit_loans(&[%Loan{n: 1} | tl(tl(&1))]) =~ "[{'n':1},{'n':3}]"

    assert edit_loans("{'loans':[{'n':1,'old':1},{'n':1,'old':2}]}", &tl/1) =~
             "[{'n':1,'old':2}]"

    move = fn %{loans: [a, b, _]} ->
      %Member{set: MapSet.new([a]), shelves: [{"s", %{7 => b}}]}
    end

    result = edit(@loans, move)
    assert result =~ "'old':0,'set':[{'n':1,'old':1}],'shelves':{'s':{'7':{'n':2,'old':2}}}"
  end

  test "a struct from another process has no hidden fields" do
    copy = fn [first | rest] -> [Task.await(Task.async(fn -> %{first | n: 5} end)) | rest] end
    assert edit_loans(copy) =~ "[{'n':5},{'n':2,'old':2},{'n':3}]"
  end

  test "a set keeps the elements that differ only in unknown fields" do
    set = "'set':[{'n':1,'old':1},{'n':1,'old':2}]"
    assert edit_loans("{#{set}}", &[%Loan{n: 1} | &1]) =~ set
    assert turn("{'set':[{'n':1,'old':1}]}", &{&2 in &1.set, &1}) == "{'reply':true}"
  end

  test "each element of a long list keeps its hidden fields" do
    list = fn numbers -> Enum.map_join(numbers, ",", &"{'n':#{&1},'old':#{&1}}") end
    shuffled = Enum.shuffle(1..2_000)
    sort = fn loans -> Enum.sort_by(loans, & &1.n) end
    assert edit_loans("{'loans':[#{list.(shuffled)}]}", sort) =~ list.(1..2_000)
  end

  test "unknown fields are visible by default, with one warning" do
    read = fn ->
      turn(Notebook, "{'notes':[{'n':1,'old':1}]}", fn s, _ -> {hd(s.notes).__unknown__, s} end)
    end

    assert {"{'reply':{'old':1}}", log} = with_log(read)
    assert log =~ "a stored Callboard.EvolutionTest.Note has fields"
    refute capture_log(read) =~ "EvolutionTest.Note"
  end

  test "a plain map receives added keys with :fill_missing" do
    assert edit(Stats, "{'visits':2,'old':1}", &update_in(&1["days"]["mon"], fn n -> n + 1 end)) =~
             "'state':{'visits':2,'old':1,'days':{'mon':1}}"

    assert turn(Stats, "{'days':{}}", fn s, _ -> {s, s} end) == "{'reply':{'days':{},'visits':0}}"
  end

  @tag :capture_log
  test "a turn cannot delete a key that :fill_missing would restore" do
    assert edit(Stats, "{}", &Map.delete(&1, "days")) =~ "state.days is missing"
  end
end
