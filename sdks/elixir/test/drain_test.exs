defmodule Callboard.DrainTest do
  use ExUnit.Case, async: true
  alias Callboard.{Endpoint, Error, Run, Test}

  defmodule Flow do
    use Callboard.Workflow, name: "Flow"
    alias Callboard.Workflow

    # The step's work after its abort. One long sleep could end during a pause of the whole VM.
    @slow_parts 30
    @part_duration 100

    @impl true
    def run(wf, _input) do
      Workflow.Branch.await_all!([
        start(wf, :pay, div(@slow_parts, 3), {:error, Error.new("GAVE_UP", "aborted")}),
        start(wf, :book, @slow_parts, "room 7")
      ])
    end

    defp start(wf, name, parts, outcome) do
      Workflow.Branch.async(wf, fn ->
        Workflow.step!(wf, name, fn -> outlive(parts, outcome) end, shutdown: :infinity)
      end)
    end

    defp outlive(parts, outcome) do
      Process.flag(:trap_exit, true)
      send(Callboard.DrainTest, :started)
      receive do: ({:EXIT, _pid, :shutdown} -> :ok)
      for _part <- 1..parts, do: Process.sleep(@part_duration)
      outcome
    end
  end

  test "a step that outlives the drain timeout reports its result, but not its error" do
    Process.register(self(), __MODULE__)
    kit = start_supervised!({Test, actors: [Flow]})
    Test.connect(kit)
    {:ok, _started} = Run.start({Flow, "r"}, nil)
    assert_receive :started
    assert_receive :started
    :ok = GenServer.stop(endpoint(kit))

    # No endpoint is left for another attempt, so only a late report can store an outcome.
    {:ok, journal} = Callboard.follow_log({Flow, "r"})
    await_entry(journal, "room 7")
  end

  defp await_entry(journal, text) do
    assert_receive {:callboard, ^journal, {:entry, entry}}
    refute inspect(entry.value) =~ "GAVE_UP"
    inspect(entry.value) =~ text or await_entry(journal, text)
  end

  defp endpoint(kit) do
    {:links, links} = Process.info(kit, :links)
    Enum.find(links, &(is_pid(&1) and match?({Endpoint, :init, _}, :proc_lib.initial_call(&1))))
  end
end
