defmodule Callboard.BranchCancelTest do
  use ExUnit.Case, async: true
  alias Callboard.{Error, Run, Test}

  defmodule Flow do
    use Callboard.Workflow, name: "Flow"
    import Callboard.Workflow
    alias Callboard.Workflow.Branch

    @slot [key: "slot", concurrency: 1]

    @impl true
    def run(wf, "awaited " <> wait) do
      shared = Branch.async(wf, fn -> signal!(wf, :shared) end)
      branch = cancel(wf, fn -> locked(wf, fn -> wait(wf, wait, shared) end) end)
      %Error{reason: reason} = catch_error(Branch.await!(branch))
      now!(wf, :replay)
      reason
    end

    def run(wf, "cleaning") do
      Branch.await_first([cancel(wf, fn -> clean(wf) end)])
      now!(wf, :replay)
    end

    def run(wf, "permit") do
      cancel(wf, fn ->
        limit!(wf, :slot, @slot)

        try do
          wait(wf, "race", nil)
        after
          release!(wf, :slot)
        end
      end)

      step!(wf, :next, fn -> 7 end, limit: @slot)
    end

    def run(wf, "unstarted") do
      branches = for _ <- 1..2, do: Branch.async(wf, fn -> notify(:started) end)
      Enum.each(branches, &Branch.cancel/1)
      now!(wf, :replay)
    end

    def run(wf, "unawaited"),
      do: finish(cancel(wf, fn -> locked(wf, fn -> signal!(wf, :never) end) end))

    def run(wf, "receive") do
      branch = Branch.async(wf, fn -> receive do: (:never -> :ok) end)
      now!(wf, :started)
      finish(Branch.cancel(branch))
    end

    def run(wf, "endless") do
      retry = &catch_error(signal!(scope(wf, &1), :never))
      finish(cancel(wf, fn -> Enum.each(Stream.iterate(0, &(&1 + 1)), retry) end))
    end

    defp wait(wf, "signal", _shared), do: signal!(wf, :never)
    defp wait(wf, "race", _shared), do: race!(wf, :race, a: &signal!(&1, :a), b: &signal!(&1, :b))
    defp wait(_wf, "branch", shared), do: Branch.await!(shared)

    defp wait(wf, "step", _shared) do
      step!(wf, :slow, fn ->
        notify(:running)
        Process.sleep(:infinity)
      end)
    end

    defp wait(wf, "rescue", _shared) do
      catch_error(signal!(wf, :never))
      step!(wf, :fallback, fn -> notify(:fallback) end)
    end

    defp clean(wf) do
      signal!(shielded(wf), :unlocked)
      step!(shielded(wf), :unlock, fn -> to_string(notify(:unlocked)) end)
    end

    defp locked(wf, fun) do
      fun.()
    after
      step!(shielded(wf), :unlock, fn -> to_string(notify(:unlocked)) end)
    end

    defp cancel(wf, fun) do
      branch = Branch.async(wf, fun)
      signal!(wf, :cancel)
      Branch.cancel(branch)
      branch
    end

    defp finish(_value), do: :ok
    defp notify(message), do: send(Callboard.BranchCancelTest, message)
  end

  setup_all do
    for {name, replay?} <- [replaying: true, plain: false],
        do: {name, start_supervised!({Test, actors: [Flow], always_replay: replay?}, id: name)}
  end

  for name <- [:replaying, :plain] do
    describe "on a #{name} node" do
      setup context do
        TestName.register(__MODULE__)
        Test.connect(context[unquote(name)])
        [kit: context[unquote(name)]]
      end

      test "a cancelled branch cleans up once, and begins nothing else", %{kit: kit} do
        for wait <- ~w(signal race branch rescue) do
          assert {"BRANCH_CANCELLED", warnings} = outcome(cancel(kit, "awaited " <> wait))
          expected = if wait == "rescue", do: ["STEP_NOT_AWAITED"], else: []
          assert Enum.map(warnings, &elem(&1, 0)) == expected
          assert_received :unlocked
          refute_received _other
        end
      end

      test "a branch whose step is aborted cleans up" do
        run = {Flow, "step"}
        {:ok, _started} = Run.start(run, "awaited step")
        assert_receive :running
        :ok = Run.signal(run, :cancel)
        assert outcome(run) == {"BRANCH_CANCELLED", []}
        assert_received :unlocked
      end

      test "a clean-up that has begun continues", %{kit: kit} do
        run = cancel(kit, "cleaning")
        :ok = Run.signal(run, :unlocked)
        assert {_time, []} = outcome(run)
        assert_received :unlocked
      end

      test "a cancelled branch releases its permit before the next step", %{kit: kit} do
        assert outcome(cancel(kit, "permit")) == {7, []}
      end

      test "a branch that is cancelled before its start never runs" do
        assert {:ok, _time} = Run.run({Flow, "unstarted"}, "unstarted")
        refute_received :started
      end

      test "a lost clean-up causes a warning", %{kit: kit} do
        for {input, cause} <- [{"unawaited", ~s("unlock")}, {"endless", "kept ignoring"}] do
          assert {"ok", [{"STEP_NOT_AWAITED", message}]} = outcome(cancel(kit, input))
          assert message =~ cause
        end

        {:ok, _started} = Run.start({Flow, "receive"}, "receive")
        assert {"ok", warnings} = outcome({Flow, "receive"})
        assert Map.new(warnings)["STEP_NOT_AWAITED"] =~ "receive at test/branch_cancel_test.exs"
      end
    end
  end

  # Lets the function cancel its branch once that branch waits.
  defp cancel(kit, input) do
    run = {Flow, input}
    {:ok, _started} = Run.start(run, input)
    Test.advance(kit, 0)
    :ok = Run.signal(run, :cancel)
    run
  end

  defp outcome(run) do
    assert {:ok, result} = Run.result(run, timeout: 30_000)
    warnings = Callboard.call!(run, :status)["warnings"] || []
    {result, for(it <- warnings, do: {it["reason"], it["message"]})}
  end
end
