defmodule Callboard.NativeValueTest do
  use ExUnit.Case, async: true
  alias Callboard.{Run, Test}

  defmodule Unstable do
    use Callboard.Workflow, name: "Unstable"
    import Callboard.Workflow
    alias Callboard.Workflow.Branch

    @impl true
    def run(wf, _input) do
      Branch.await!(Branch.async(wf, fn -> if late?(), do: now!(wf, :late) end))
      length(Enum.map([1, 2], fn size -> :rand.uniform(size) end))
    end

    defp late?(year \\ 2000), do: DateTime.utc_now().year < year
  end

  defmodule Stable do
    use Callboard.Workflow, name: "Stable"
    import Callboard.Workflow

    @impl true
    def run(wf, _input) do
      :rand.seed(:exsss, step!(wf, :seed, &System.os_time/0))
      draw = fn -> byte_size(:crypto.strong_rand_bytes(4)) end
      step!(wf, :draw, draw, undo: fn -> stamp() end)
      step!(wf, :stamp, &stamp/0)
      Enum.random([System.monotonic_time()]) * 0
    end

    defp stamp, do: DateTime.utc_now().year
  end

  setup do
    kit = start_supervised!({Test, actors: [Unstable, Stable], always_replay: true})
    Test.connect(kit)
  end

  test "a clock in a helper and a random value in a loop cause warnings" do
    assert [{"NATIVE_CLOCK", clock}, {"NATIVE_RANDOM", random}] = warnings(Unstable)
    assert clock =~ ~r/native_value_test.exs:\d+ uses DateTime.utc_now outside a step/
    assert random =~ ":rand.uniform"
  end

  test "steps, a seeded generator and monotonic time cause none" do
    assert warnings(Stable) == []
  end

  defp warnings(module) do
    {:ok, _started} = Run.start({module, "run"}, nil)
    {:ok, _result} = Run.result({module, "run"})
    status = Callboard.call!({module, "run"}, :status)
    for warning <- status["warnings"], do: {warning["reason"], warning["message"]}
  end
end
