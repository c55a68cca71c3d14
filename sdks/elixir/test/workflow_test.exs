defmodule Callboard.WorkflowTest do
  use ExUnit.Case, async: true
  alias Callboard.{Error, Run, Test}

  defmodule Wallet do
    use Callboard.Actor, name: "Wallet", state: 0, calls: [:add, :invite]

    @impl true
    def handle_call({:add, amount}, _ctx, total), do: {:reply, total + amount, total + amount}

    def handle_call({:invite, user}, _ctx, total) do
      run = {"Flow", user}
      {:noreply, total, [{:cast, run, {:start, "onboard"}}, {:cast, run, "signal.approved"}]}
    end
  end

  defmodule Flow do
    use Callboard.Workflow, name: "Flow", signals: [:approved], retention: Duration.new!(day: 90)
    import Callboard.Workflow

    @impl true
    def run(wf, "onboard") do
      account = step!(wf, :create, fn -> "account-#{wf.id}" end, undo: &notify({:undo, &1}))
      call!(wf, :credit, {Wallet, account}, {:add, 10})

      if signal!(wf, :approved, timeout: Duration.new!(day: 7)) == :timeout,
        do: raise(Error.new("NOT_APPROVED", "nobody approved the account"))

      sleep!(wf, :trial, Duration.new!(day: 30))
      account
    end

    def run(wf, "failing task") do
      step!(wf, :first, fn -> {:ok, 1} end, undo: &notify({:undo, &1}))
      refuse = fn -> {:error, Error.new("REFUSED", "no")} end
      Task.await(Task.async(fn -> step!(wf, :second, refuse) end), :infinity)
    end

    def run(wf, "killed task") do
      slow = fn ->
        notify({:running, self()})
        Process.sleep(:infinity)
      end

      task = Task.async(fn -> step!(wf, :slow, slow) end)
      signal!(wf, :approved)
      Task.shutdown(task)
      sleep!(wf, :pause, Duration.new!(day: 1))
    end

    def run(wf, "random") do
      client = %{connection: make_ref(), opened_at: System.unique_integer()}
      same = %{day: ~D[2027-01-04], tags: MapSet.new([:a]), iodata: ["a" | "b"]}
      step!(wf, :same, fn -> is_map(client) and is_map(same) and wf.id end)
      order = %{lines: [%{"id" => System.unique_integer()}]}
      insert = Enum.random([fn -> order end])
      step!(wf, :other, fn -> insert.().lines end)

      notify({:running, self()})
      signal!(wf, :approved)
    end

    def run(wf, "offline") do
      opts = [retry: [attempts_max: 1], undo: fn -> notify(:undone) end]
      step!(wf, :pay, fn -> {:error, :econnrefused} end, opts)
    end

    def run(wf, "crash"),
      do: step!(wf, :pay, fn -> {:error, :nxdomain} end, retry: [attempts_max: 1])

    def run(wf, "typed signal"), do: signal!(wf, :approved, as: :integer)

    def run(wf, "trapping") do
      Process.flag(:trap_exit, true)
      notify({:running, self()})
      signal!(wf, :approved)
    catch
      _kind, _reason -> notify(:caught)
    end

    defp notify(message), do: send(Callboard.WorkflowTest, message)
  end

  setup do
    TestName.register(__MODULE__)
    kit = start_supervised!({Test, actors: [Wallet, Flow]})
    Test.connect(kit)
    [kit: kit]
  end

  test "an approved onboarding completes, and another is compensated", %{kit: kit} do
    started = System.monotonic_time(:millisecond)
    Callboard.call!({Wallet, "inviter"}, {:invite, "ada"})
    assert {:ok, %{"created" => true}} = Run.start({Flow, "bob"}, "onboard")
    Test.advance(kit, Duration.new!(day: 31))
    assert Run.result({Flow, "ada"}) == {:ok, "account-ada"}
    assert {:error, %Error{reason: "NOT_APPROVED"}} = Run.result({Flow, "bob"})
    assert_received {:undo, "account-bob"}
    refute_received {:undo, _account}
    assert Callboard.call!({Wallet, "account-ada"}, {:add, 0}) == 10
    IO.puts("two onboardings took #{System.monotonic_time(:millisecond) - started} ms")
  end

  test "the error of a linked task fails the run" do
    assert {:error, %Error{reason: "REFUSED"}} = Run.run({Flow, "r"}, "failing task")
    assert_received {:undo, 1}
  end

  test "a replay that captures another value warns" do
    {:ok, _started} = Run.start({Flow, "r"}, "random")
    assert_receive {:running, function}
    Process.monitor(function)
    assert_receive {:DOWN, _monitor, :process, ^function, _reason}
    :ok = Run.signal({Flow, "r"}, :approved)
    {:ok, _result} = Run.result({Flow, "r"})
    assert {:ok, %{"warnings" => [random, %{"message" => message}]}} = Run.status({Flow, "r"})
    assert random["reason"] == "NATIVE_RANDOM"
    assert message =~ ~s(the step "other" has captured other values)
  end

  test "a compensation may take no arguments" do
    {:ok, _started} = Run.start({Flow, "r"}, "offline")
    assert_receive :undone
  end

  test "an unexpected error of a step is logged, and says where its details are" do
    {{:error, error}, log} = ExUnit.CaptureLog.with_log(fn -> Run.run({Flow, "r"}, "crash") end)
    assert log =~ ~r/the step "pay" of the run "r" \(attempt 1\) failed\n.*:nxdomain/
    assert error.message =~ "callboard workflows describe"
  end

  test "the error of a mistyped signal names the signal" do
    {:ok, _started} = Run.start({Flow, "r"}, "typed signal")
    :ok = Run.signal({Flow, "r"}, :approved, "yes")
    assert {:error, %Error{reason: "RUN_BLOCKED", message: message}} = Run.result({Flow, "r"})
    assert message =~ "signal.approved must be"
  end

  test "killing a task stops its step", %{kit: kit} do
    {:ok, _started} = Run.start({Flow, "r"}, "killed task")
    assert_receive {:running, step}
    Process.monitor(step)
    :ok = Run.signal({Flow, "r"}, :approved)
    assert_receive {:DOWN, _monitor, :process, ^step, :shutdown}
    Test.advance(kit, Duration.new!(day: 2))
    assert Run.result({Flow, "r"}) == {:ok, "ok"}
  end

  test "a suspension ends a function that traps exits" do
    {:ok, _started} = Run.start({Flow, "r"}, "trapping")
    assert_receive {:running, function}
    Process.monitor(function)
    assert_receive {:DOWN, _monitor, :process, ^function, _reason}
    refute_received :caught
    assert {:ok, %{"waiting" => [%{"name" => "approved"}]}} = Run.status({Flow, "r"})
    assert {:error, %Error{reason: "DEADLINE_EXCEEDED"}} = Run.result({Flow, "r"}, timeout: 50)
    :ok = Run.cancel({Flow, "r"}, reason: "not needed")
    assert {:error, %Error{reason: "RUN_CANCELLED"}} = Run.result({Flow, "r"})
  end
end
