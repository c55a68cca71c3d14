defmodule Callboard.BranchTest do
  use ExUnit.Case, async: true
  alias Callboard.{Error, Run, Test}

  defmodule Flow do
    use Callboard.Workflow, name: "Flow"
    import Callboard.Workflow
    alias Callboard.Workflow.Branch

    @impl true
    def run(wf, "failed clean-up"), do: clean_up(wf, &decline(shielded(&1), :unlock))
    def run(_wf, "restarted"), do: :ok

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
      do: lose_await(wf, fn -> Enum.map([:first, :second, :third], &item(wf, &1)) end)

    defp branches(wf, "last round") do
      lose_await(wf, fn -> item(wf, :early) end)
      pause(wf, :pause)
      restart!(wf, "restarted")
    end

    # The computation outlasts the proxy's own idle checks.
    defp branches(wf, "busy") do
      slow = Branch.async(wf, fn -> step!(wf, :slow, &await_patch/0) end)
      busy = Branch.async(wf, fn -> compute(400) && patched?(wf, :new) end)
      send(Callboard.BranchTest, {:patch_won, Branch.await_first([slow, busy]) == busy})
      Branch.await_all!([slow, busy])
    end

    defp branches(wf, "outer"), do: lose_race(wf, fn _branch -> item(wf, :outer) end)
    defp branches(wf, "own" <> _case), do: lose_race(wf, &item(&1, :own))

    defp branches(wf, "shared") do
      shared = Branch.async(wf, fn -> item(wf, :shared) end)
      lose_race(wf, fn _branch -> Branch.await!(shared) end)
    end

    defp branches(wf, "bug"), do: Branch.await_first([fail(wf)])

    defp branches(wf, "caught"), do: catch_error(Branch.await!(fail(wf)))
    defp branches(wf, "unread"), do: Branch.async(wf, fn -> decline(wf, :pay) end)

    defp branches(wf, "restart") do
      Branch.async(wf, fn -> raise declined() end)
      pause(wf, :pause)
      restart!(wf, "restarted")
    end

    defp branches(wf, "seen") do
      [shared | others] = for name <- 1..3, do: Branch.async(wf, fn -> decline(wf, name) end)
      Branch.async(wf, fn -> Branch.await!(shared) end)
      pause(wf, :pause)
      catch_error(Branch.await!(shared))
      catch_error(Branch.await_all!(others))
    end

    defp branches(wf, "stopped") do
      Branch.cancel(lose_await(wf, fn -> signal!(wf, :never) end))
      clean_up(scope(wf, :clean), &step!(shielded(&1), :unlock, fn -> :ok end))
      clean_up(scope(wf, :translated), fn _branch -> raise declined() end)
    end

    defp clean_up(wf, fun) do
      lose_race(wf, fn branch ->
        try do
          signal!(branch, :never)
        after
          fun.(branch)
        end
      end)

      :ok
    end

    defp decline(wf, name), do: step!(wf, name, fn -> {:error, declined()} end)

    defp await_patch do
      send(Callboard.BranchTest, {:slow, self()})
      receive do: (:patched -> :ok)
    end

    defp compute(ms), do: spin(System.monotonic_time(:millisecond) + ms)
    defp spin(until), do: System.monotonic_time(:millisecond) >= until or spin(until)
    defp declined, do: Error.new("DECLINED", "private")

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

    assert [{"OVERLAPPING_WAITS", ~s("early/item" has received) <> _}] =
             warnings(kit, "last round")
  end

  test "an outcome does not overtake a branch that computes", %{kit: kit} do
    Process.register(self(), __MODULE__)
    Test.connect(kit)
    {:ok, _started} = Run.start({Flow, "busy"}, "busy")
    assert_receive {:slow, step}, 60_000
    assert_receive {:patch_won, true}, 60_000
    send(step, :patched)
    Test.advance(kit, Duration.new!(day: 1))
    {:ok, _result} = Run.result({Flow, "busy"})
    assert_received {:patch_won, true}
    refute_received {:patch_won, false}
  end

  test "the loser of a race causes a warning only if it uses the outer handle", %{kit: kit} do
    assert [{"OUTER_HANDLE", _message}] = warnings(kit, "outer")
    assert all_warnings(kit, "own", []) == []
    assert [{"SIGNAL_UNREAD", _message}] = all_warnings(kit, "own late", ["tea", "milk"])
    assert warnings(kit, "shared") == []
  end

  test "a bug that no await has received causes a warning without its message", %{kit: kit} do
    assert [{"UNREAD_EXCEPTION", message}] = warnings(kit, "bug")
    assert message =~ "RuntimeError at test/branch_test.exs:"
    refute message =~ "private"
    assert warnings(kit, "caught") == []
  end

  test "an unread Callboard.Error causes a warning at a return or a restart", %{kit: kit} do
    for {input, subject} <- [
          {"unread", ~s(the operation "pay")},
          {"restart", "a branch"},
          {"failed clean-up", ~s(the operation "race/loser/unlock")}
        ] do
      assert [{"UNREAD_EXCEPTION", message}] = warnings(kit, input, [])
      assert message =~ "#{subject} failed with DECLINED"
      refute message =~ "private"
    end
  end

  test "stops, and errors that the function has seen or collected, cause no warning", %{kit: kit} do
    assert warnings(kit, "seen") == []
    assert warnings(kit, "stopped") == []
  end

  # Checks the warning for unread signals, and returns the others.
  defp warnings(kit, input, items \\ ["tea", "milk"]) do
    all = all_warnings(kit, input, items)
    unread = Callboard.call!({Flow, input}, :status)["unreadSignals"]
    assert List.keymember?(all, "SIGNAL_UNREAD", 0) == (unread != %{})
    List.keydelete(all, "SIGNAL_UNREAD", 0)
  end

  # Sends the signals during the function's first sleep, and lets the run complete.
  defp all_warnings(kit, input, items) do
    run = {Flow, input}
    Test.connect(kit)
    {:ok, _started} = Run.start(run, input)
    Test.advance(kit, 0)
    for item <- items, do: :ok = Run.signal(run, :item, item)
    Test.advance(kit, Duration.new!(day: 3))
    {:ok, _result} = Run.result(run)
    for it <- Callboard.call!(run, :status)["warnings"], do: {it["reason"], it["message"]}
  end
end
