defmodule Callboard.BranchTest do
  use ExUnit.Case, async: true
  alias Callboard.{Error, Run, Test}

  defmodule Flow do
    use Callboard.Workflow, name: "Flow"
    import Callboard.Workflow
    alias Callboard.Workflow.Branch

    @impl true
    def run(wf, input) do
      branches(wf, input)
      pause(wf, :last)
    end

    defp branches(wf, "loser " <> result) do
      early = lose_await(wf, fn -> item(wf, :early) end)
      pause(wf, :pause)
      if result == "read", do: Branch.await!(early)
      item(wf, :late)
    end

    defp branches(wf, "listener"),
      do: lose_await(wf, fn -> Enum.map([:first, :second], &item(wf, &1)) end)

    defp branches(wf, "outer"), do: lose_race(wf, fn _branch -> item(wf, :outer) end)
    defp branches(wf, "own"), do: lose_race(wf, &item(&1, :own))

    defp branches(wf, "shared") do
      shared = Branch.async(wf, fn -> item(wf, :shared) end)
      lose_race(wf, fn _branch -> Branch.await!(shared) end)
    end

    defp branches(wf, "bug"), do: Branch.await_first([fail(wf)])

    defp branches(wf, "caught") do
      Branch.async(wf, fn -> step!(wf, :pay, fn -> {:error, Error.new("NO", "declined")} end) end)
      Branch.await!(fail(wf))
    rescue
      RuntimeError -> :ok
    end

    defp lose_await(wf, fun) do
      loser = Branch.async(wf, fun)
      Branch.await_first([loser, Branch.async(wf, fn -> now!(wf, :due) end)])
      loser
    end

    defp lose_race(wf, fun), do: race!(wf, :race, loser: fun, winner: &now!(&1, :due))
    defp fail(wf), do: Branch.async(wf, fn -> raise "private" end)
    defp item(wf, name), do: signal!(scope(wf, name), :item)
    defp pause(wf, name), do: sleep!(wf, name, Duration.new!(day: 1))
  end

  setup_all do
    [kit: start_supervised!({Test, actors: [Flow], always_replay: true})]
  end

  test "a signal that a loser took causes a warning, unless it is read", %{kit: kit} do
    assert [{"OVERLAPPING_WAITS", message}] = warnings(kit, "loser ignored")
    assert message =~ ~s("early/item" received)
    assert warnings(kit, "loser read") == []
    assert warnings(kit, "listener") == []
  end

  test "the loser of a race causes a warning only if it uses the outer handle", %{kit: kit} do
    assert [{"OUTER_HANDLE", _message}] = warnings(kit, "outer")
    assert warnings(kit, "own") == []
    assert warnings(kit, "shared") == []
  end

  test "a bug that no await has received causes a warning without its message", %{kit: kit} do
    assert [{"UNREAD_EXCEPTION", message}] = warnings(kit, "bug")
    assert message =~ "RuntimeError at test/branch_test.exs:"
    refute message =~ "private"
    assert warnings(kit, "caught") == []
  end

  # Sends two signals during the function's first sleep, and lets the run complete.
  defp warnings(kit, input) do
    run = {Flow, input}
    Test.connect(kit)
    {:ok, _started} = Run.start(run, input)
    Test.advance(kit, 0)
    for item <- ["tea", "milk"], do: :ok = Run.signal(run, :item, item)
    Test.advance(kit, Duration.new!(day: 3))
    {:ok, _result} = Run.result(run)
    for it <- Callboard.call!(run, :status)["warnings"], do: {it["reason"], it["message"]}
  end
end
