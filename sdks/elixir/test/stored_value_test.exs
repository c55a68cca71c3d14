defmodule Callboard.StoredValueTest do
  use ExUnit.Case, async: true
  alias Callboard.{Error, Run, Test, ValueError}

  # The modules that a deploy changes. Each test defines them.
  @fare __MODULE__.Fare
  @refused __MODULE__.Refused

  defmodule Flow do
    use Callboard.Workflow, name: "Flow"
    import Callboard.Workflow
    alias Callboard.StoredValueTest.{Fare, Refused}

    @ranking [{"zed", 9}, {"amy", 5}]

    @impl true
    def run(wf, "pairs"), do: inspect(step!(wf, :rank, fn -> %{top: @ranking} end))

    def run(wf, "typed pairs"),
      do: inspect(step!(wf, :rank, fn -> @ranking end, as: {:ordered_map, :string, :integer}))

    def run(wf, "keys in a step"), do: step!(wf, :poll, fn -> run(wf, "keys") end)
    def run(wf, "keys in an input"), do: child!(wf, :poll, Flow, run(wf, "keys"))
    def run(wf, "keys in a result"), do: child!(wf, :poll, Flow, "keys")
    def run(wf, "keys in a restart"), do: restart!(wf, run(wf, "keys"))
    def run(_wf, "keys"), do: %{done: %{7 => true}}
    def run(_wf, %{"done" => done}), do: done

    def run(wf, "atom key"), do: step!(wf, :check, fn -> [%{fraud: true}] end)
    def run(wf, "atom key of a child"), do: child!(wf, :check, Flow, "fraud")
    def run(_wf, "fraud"), do: %{fraud: true}
    def run(wf, "atom"), do: step!(wf, :check, fn -> %{"state" => :done} end)
    def run(wf, "date"), do: step!(wf, :check, fn -> ~D[2027-01-09] end)
    def run(wf, "typed date"), do: step!(wf, :check, fn -> ~D[2027-01-09] end, as: :date)
    def run(wf, "ok"), do: step!(wf, :check, fn -> :ok end)
    def run(wf, "plain"), do: step!(wf, :check, fn -> %{"fraud" => [false, nil, 1]} end)
    def run(wf, "atom key in a restart"), do: restart!(wf, %{done: 1})

    def run(wf, "refuse"), do: step!(wf, :pay, fn -> refuse() end)

    def run(_wf, "fare"), do: struct(Fare)

    def run(wf, "pass on") do
      stored = step!(wf, :quote, fn -> struct(Fare) end, as: Fare)
      signal!(wf, :deployed)
      stored
    end

    def run(wf, input) do
      try do
        operation(wf, input)
      rescue
        Error -> :refused
      end

      signal!(wf, :deployed)
      now!(wf, :replay)
    end

    defp operation(wf, "result") do
      fares = fn -> %{"tea" => [struct(Fare)]} end
      step!(wf, :quote, fares, as: {:map, :string, {:list, {:optional, Fare}}})
    end

    defp operation(wf, "fallback") do
      # This warning has the same reason, and must not suppress the blocking notice.
      assert_raise ValueError, fn -> signal!(wf, :note, as: :integer) end

      try do
        step!(wf, :charge, fn -> struct(Fare) end, as: Fare)
      rescue
        ValueError -> step!(wf, :fallback, fn -> send(Callboard.StoredValueTest, :fallback) end)
      end
    end

    defp operation(wf, "child result"), do: child!(wf, :fare, Flow, "fare", as: Fare)
    defp operation(wf, "signal"), do: signal!(wf, :fare, as: Fare)

    defp operation(wf, "reason"),
      do: step!(wf, :pay, fn -> {:error, {:costs, [struct(Fare)]}} end, retry: [attempts_max: 1])

    defp operation(wf, "step"), do: run(wf, "refuse")
    defp operation(wf, "child"), do: child!(wf, :order, Flow, "refuse")
    defp operation(wf, "foreign child"), do: child!(wf, :order, "Flow", "refuse")

    defp refuse, do: {:error, Error.new("REFUSED", "no", cause: struct(Refused))}
  end

  defmodule Typed do
    use Callboard.Workflow, name: "Typed", input: {:optional, Callboard.StoredValueTest.Fare}

    @impl true
    def run(wf, _fare), do: Flow.run(wf, "signal")
  end

  setup_all do
    define(@fare, off: 0)
    [kit: start_supervised!({Test, actors: [Flow, Typed], always_replay: true})]
  end

  setup %{kit: kit} do
    Test.connect(kit)
  end

  test "a renamed field of a result causes a warning", %{kit: kit} do
    assert [{"FIELD_NOT_RESTORED", message}] =
             deploy(kit, "result", @fare, [off: 30], discount: 0)

    assert message =~ ~s(the operation "quote" has the field "off")
  end

  test "a removed field of a result causes a warning, and an added one does not", %{kit: kit} do
    assert [{"FIELD_NOT_RESTORED", message}] =
             deploy(kit, "result", @fare, [off: 30, note: "x"], off: 0)

    assert message =~ ~s(the operation "quote" has the field "note")
    assert deploy(kit, "result", @fare, [off: 30], off: 0, note: "") == []
  end

  test "a renamed field of a child's result causes a warning", %{kit: kit} do
    assert [{"FIELD_NOT_RESTORED", message}] =
             deploy(kit, "child result", @fare, [off: 30], discount: 0)

    assert message =~ ~s(the operation "fare" has the field "off")
  end

  test "an ignored field of an input or a signal causes a warning only after a deploy", %{
    kit: kit
  } do
    loose = %{"trace" => 1}

    for {input, signal, expected} <- [
          {%{"agent" => 1, "off" => 30}, loose, [~s(the input has the field "off")]},
          {loose, %{"off" => 30}, [~s(the signal "fare" has the field "off")]},
          {loose, loose, []}
        ] do
      run = {Typed, "run-#{System.unique_integer([:positive])}"}
      define(@fare, off: 0, note: "")
      {:ok, _started} = Run.signal_with_start(run, :fare, signal, input)
      Test.advance(kit, 0)
      define(@fare, discount: 0)
      :ok = Run.signal(run, :deployed)
      {:ok, _result} = Run.result(run)
      found = for {"FIELD_NOT_RESTORED", text} <- warnings(run), do: hd(String.split(text, ","))
      assert found == expected
    end
  end

  test "a changed struct inside an error's reason causes a warning", %{kit: kit} do
    assert [{"ERROR_NOT_RESTORED", renamed}] =
             deploy(kit, "reason", @fare, [off: 30], discount: 0)

    assert renamed =~ "[:off], which #{inspect(@fare)} no longer has"
    assert [{"ERROR_NOT_RESTORED", missing}] = deploy(kit, "reason", @fare, [off: 30], nil)
    assert missing =~ "lacks the struct #{inspect(@fare)}"
    assert deploy(kit, "reason", @fare, [off: 30], off: 0, note: "") == []
  end

  test "a rescued error of a stored result blocks the run", %{kit: kit} do
    run = {Flow, "changed"}
    Process.register(self(), __MODULE__)
    define(@fare, code: "secret")
    {:ok, _started} = Run.signal_with_start(run, :note, "text", "fallback")
    Test.advance(kit, 0)
    assert [{"VALUE_NOT_RESTORED", ~s(the signal "note" does not fit) <> _}] = warnings(run)

    define(@fare, code: 0)

    {message, log} =
      ExUnit.CaptureLog.with_log(fn ->
        :ok = Run.signal(run, :deployed)
        assert {:error, %Error{reason: "RUN_BLOCKED", message: message}} = Run.result(run)
        message
      end)

    assert message =~ ~s(the stored result of the step "charge" does not fit its type)
    refute message =~ "secret"
    assert log =~ "result.code"

    define(@fare, code: "")
    Test.advance(kit, :timer.minutes(10))
    assert {:ok, _result} = Run.result(run)
    refute_received :fallback
  end

  test "a renamed field of an exception causes a warning", %{kit: kit} do
    assert [{"ERROR_NOT_RESTORED", message}] = deploy(kit, "step", @refused, [due: 40], cents: 0)
    assert message =~ "[:due], which #{inspect(@refused)} no longer has"
  end

  test "added, removed and null fields of an exception cause no warning", %{kit: kit} do
    for {old, new} <- [{[a: 1], [a: 1, b: 2]}, {[a: 1, b: 2], [a: 1]}, {[a: nil], [b: 2]}],
        do: assert(deploy(kit, "step", @refused, old, new) == [])
  end

  test "after a rollback, a result that is passed on keeps its newer field", %{kit: kit} do
    run = {Flow, "passed on"}
    define(@fare, off: 1, note: "new")
    {:ok, _started} = Run.start(run, "pass on")
    Test.advance(kit, 0)
    define(@fare, off: 1)
    :ok = Run.signal(run, :deployed)
    assert Run.result(run) == {:ok, %{"off" => 1, "note" => "new"}}
  end

  test "a missing exception causes a warning, unless its child may be foreign", %{kit: kit} do
    for input <- ["step", "child"] do
      assert [{"ERROR_NOT_RESTORED", message}] = deploy(kit, input, @refused, [], nil)
      assert message =~ "lacks the exception #{inspect(@refused)}"
    end

    assert deploy(kit, "foreign child", @refused, [], nil) == []
  end

  test "a list of pairs causes a warning, unless its type keeps the order" do
    assert Run.run({Flow, "map"}, "pairs") == {:ok, ~s(%{"top" => %{"amy" => 5, "zed" => 9}})}
    assert [{"FIELD_NOT_STORED", message}] = warnings({Flow, "map"})
    assert message =~ ~s(the step "rank")

    assert Run.run({Flow, "list"}, "typed pairs") == {:ok, ~s([{"zed", 9}, {"amy", 5}])}
    assert warnings({Flow, "list"}) == []
  end

  test "integer keys cause a warning in the run that loses them" do
    for {input, subject} <- [
          {"keys in a step", ~s(the result of the step "poll")},
          {"keys in an input", "the input of the child Flow"},
          {"keys in a result", "the result of the child Flow"},
          {"keys in a restart", "the input of the restart"}
        ] do
      assert {:ok, _result} = Run.run({Flow, input}, input)
      assert [{"FIELD_NOT_STORED", message}] = warnings({Flow, input})
      assert message =~ "#{subject} has a map whose integer keys"
    end

    assert {:ok, _result} = Run.run({Flow, "keys"}, "keys")
    assert warnings({Flow, "keys"}) == []
  end

  test "a term that JSON changes causes a warning, unless it has a type" do
    for {input, text} <- [
          {"atom key", "atom keys"},
          {"atom key of a child", "atom keys"},
          {"atom", "an atom"},
          {"date", "the struct Date"},
          {"atom key in a restart", "the input of the restart"}
        ] do
      assert {:ok, _result} = Run.run({Flow, input}, input)
      assert [{"FIELD_NOT_STORED", message}] = warnings({Flow, input})
      assert message =~ text
    end

    for input <- ["typed date", "ok", "plain"] do
      assert {:ok, _result} = Run.run({Flow, input}, input)
      assert warnings({Flow, input}) == []
    end
  end

  # Changes the fields of a module while a run waits, and returns the run's warnings.
  defp deploy(kit, input, module, old, new) do
    run = {Flow, "run-#{System.unique_integer([:positive])}"}
    define(module, old)
    {:ok, _started} = Run.start(run, input)
    Test.advance(kit, 0)
    assert {:ok, %{"waiting" => [%{"name" => "deployed"}]}} = Run.status(run)
    assert warnings(run) == []

    define(module, new)
    :ok = Run.signal(run, :deployed)
    {:ok, _result} = Run.result(run)
    warnings(run)
  end

  defp define(module, defaults) do
    :code.purge(module)
    :code.delete(module)
    if defaults, do: Module.create(module, definition(module, defaults), file: __ENV__.file)
  end

  defp definition(@refused, defaults),
    do: quote(do: defexception(unquote([message: "refused"] ++ defaults)))

  defp definition(@fare, defaults) do
    fields =
      for {name, value} <- defaults do
        type = if is_binary(value), do: :string, else: :integer
        {name, type: {:optional, type}, default: value}
      end

    quote(do: use(Callboard.Struct, unquote(fields)))
  end

  defp warnings(run),
    do:
      for(
        it <- Callboard.call!(run, :status)["warnings"] || [],
        do: {it["reason"], it["message"]}
      )
end
