defmodule Callboard.ReplayTest do
  use ExUnit.Case, async: true
  alias Callboard.{Error, Run, Test}

  defmodule Declined do
    defexception [:amount, :due, :body, :response, message: "declined"]
  end

  defmodule Flow do
    use Callboard.Workflow, name: "Flow"
    import Callboard.Workflow
    alias Callboard.Workflow.Branch

    @impl true
    def run(wf, "branches"), do: ordered(wf, &Branch.async(wf, &1), &Branch.await_all!/1)
    def run(wf, "tasks"), do: ordered(wf, &Task.async/1, &Task.await_many(&1, :infinity))

    def run(wf, "cancel") do
      leave = Branch.async(wf, fn -> race!(wf, :nested, item: &signal!(&1, :item)) end)
      due = Branch.async(wf, fn -> now!(wf, :due) end)
      ^due = Branch.await_first([leave, due])
      Branch.cancel(leave)
      signal!(wf, :item)
    end

    def run(wf, "yield"), do: Task.yield(Task.async(fn -> signal!(wf, :item) end), 5_000)

    def run(wf, "stream") do
      outlast_task = fn name ->
        task = self()

        step!(wf, name, fn ->
          monitor = Process.monitor(task)
          receive do: ({:DOWN, ^monitor, _, _, _} -> :ok)
        end)
      end

      Stream.run(Task.async_stream([:item], outlast_task, timeout: 3_000, on_timeout: :kill_task))
    end

    def run(wf, "sleep") do
      Process.sleep(1_000)
      step!(wf, :after, fn -> 7 end)
    end

    def run(wf, "parallel sleep") do
      late = fn ->
        Process.sleep(500)
        cast!(wf, :send, {Flow, wf.id}, {"signal.item", 7})
      end

      hd(Task.await_many([Task.async(fn -> signal!(wf, :item) end), Task.async(late)], :infinity))
    end

    def run(wf, "first sleep") do
      item = Branch.async(wf, fn -> signal!(wf, :item) end)
      Branch.await_first([item, Branch.async(wf, fn -> Process.sleep(1_000) end)])
      now!(wf, :late)
    end

    def run(wf, "loser") do
      early = Branch.async(wf, fn -> signal!(scope(wf, :early), :item) end)
      Branch.await_first([early, Branch.async(wf, fn -> step!(wf, :work, fn -> 1 end) end)])
      signal!(wf, :item, timeout: 1)
    end

    def run(wf, "message") do
      waiter = Branch.async(wf, fn -> receive do: ({:value, value} -> value) end)
      send(waiter.pid, {:value, step!(wf, :value, fn -> 7 end)})
      Branch.await!(waiter)
    end

    def run(wf, "drift") do
      step!(wf, :charge, & &1, args: [System.monotonic_time()])
      signal!(wf, :item)
    end

    def run(wf, "decline") do
      decline = fn -> {:error, %Declined{amount: 7, due: ~D[2030-01-02]}} end
      step!(wf, :pay, decline, retry: [attempts_max: 1])
    end

    def run(wf, "parent") do
      child!(wf, :child, Flow, "decline")
    catch
      :error, %Error{cause: %Declined{} = declined} ->
        now!(wf, :replay)
        [declined.amount, declined.due.year]
    end

    def run(wf, "causes") do
      response = %{
        headers: [{"retry-after", "3"}, {"x-api-key", "key"}, {~c"cookie", ~c"key"}],
        source: "db://ada:key@db?pool=2&password=key",
        uri: URI.parse("db://ada:key@db?key=key"),
        raw: ~s(Authorization: Basic key\n{"id":"p1","token":"key"})
      }

      declined = %Declined{amount: 7, body: String.duplicate("x", 20_000), response: response}

      for {name, reason} <- [term: {:bad_request, "no card"}, exception: declined] do
        try do
          step!(wf, name, fn -> {:error, reason} end, retry: [attempts_max: 1])
        rescue
          error in Error -> notify({name, error.cause})
        end
      end

      :ok
    end

    def run(wf, %{"response" => response}) do
      step!(wf, :pay, fn -> raise Declined, response: response end, retry: [attempts_max: 1])
    rescue
      error in Error -> error.cause.response
    end

    def run(wf, "checkpoint") do
      copy = fn attempt ->
        attempt.checkpoint || Enum.each([7, String.duplicate("x", 16 * 1024)], &heartbeat!/1)
      end

      step!(wf, :copy, copy, retry: [attempts_max: 2, pause: 1])
    end

    def run(wf, "terms") do
      terms = [
        :uploaded,
        ~D[2027-01-04],
        %{next: 3},
        %{1 => 2.0},
        {1, <<255>>},
        %{"$term" => "x"}
      ]

      copy = fn attempt ->
        if attempt.number > 1, do: notify({:checkpoint, attempt.checkpoint})
        if term = Enum.at(terms, attempt.number - 1), do: {:error, heartbeat!(term)}
      end

      step!(wf, :copy, copy, retry: [pause: 1, pause_max: 1])
    end

    def run(wf, "old checkpoint " <> change) do
      old = Map.delete(%URI{host: "shop"}, :port)

      stored = %{
        "added" => old,
        "field" => Map.put(old, :number, 80),
        "removed" => Map.put(%URI{host: "shop"}, :billed, 5),
        "module" => %{old | __struct__: OldURI}
      }

      copy = fn
        %{checkpoint: nil} -> {:error, heartbeat!([stored[change]])}
        %{checkpoint: [uri]} -> uri == %URI{host: "shop"}
      end

      step!(wf, :copy, copy, retry: [pause: 1])
    end

    def run(wf, "agent") do
      {:ok, total} = Agent.start_link(fn -> 0 end)
      step!(wf, :add, fn -> Agent.update(total, &(&1 + 1)) end)
    end

    def run(wf, "counters") do
      total = :counters.new(1, [])
      step!(wf, :add, fn -> :counters.add(total, 1, 1) end)
    end

    def run(wf, "client in a step"),
      do: step!(wf, :read, fn -> elem(Run.status({__MODULE__, wf.id}), 0) == :ok end)

    def run(wf, "client"), do: elem(Run.status({__MODULE__, wf.id}), 0) == :ok

    def run(wf, "old cause") do
      step!(wf, :pay, fn -> {:error, [Map.delete(%URI{}, :port)]} end, retry: [attempts_max: 1])
    rescue
      error in Error -> error.cause == [%URI{}]
    end

    def run(wf, "table") do
      shop = %{stock: :ets.new(:stock, [:public])}
      step!(wf, :add, fn -> :ets.insert(shop.stock, {:tea, 1}) end)
    end

    def run(wf, "late") do
      book = fn attempt ->
        Process.flag(:trap_exit, true)
        receive do: ({:EXIT, _pid, :shutdown} -> notify({:aborted, self(), attempt}))
        receive do: (:finish -> "room")
      end

      opts = [timeout: 500, shutdown: :infinity, retry: [attempts_max: 1]]
      step!(wf, :book, book, [undo: &notify({:undo, &1, &2.step_key})] ++ opts)
    end

    def run(wf, "status") do
      {:ok, day} = signal!(wf, :item)
      set_status!(wf, day)
      signal!(scope(wf, :last), :item)
    end

    # The earlier a sleep ends, the longer its process computes. Only a scheduler keeps the order.
    defp ordered(wf, start, await) do
      {:ok, order} = Agent.start_link(fn -> [] end)

      check = fn day ->
        sleep!(wf, "day-#{day}", Duration.new!(day: day))
        Enum.each(0..((3 - day) * 1_000_000), &:erlang.phash2/1)
        Agent.update(order, &(&1 ++ [day]))
      end

      await.(for day <- [3, 1, 2], do: start.(fn -> check.(day) end))
      step!(wf, :charge, & &1, args: [Agent.get(order, & &1)])
    end

    defp notify(message), do: send(Callboard.ReplayTest, message)
  end

  setup_all do
    [kit: start_supervised!({Test, actors: [Flow], always_replay: true})]
  end

  setup %{kit: kit, line: line} do
    TestName.register(__MODULE__)
    Test.connect(kit)
    [run: {Flow, "run-#{line}"}]
  end

  test "branches wake in their original order", %{kit: kit, run: run} do
    {:ok, _started} = Run.start(run, "branches")
    Test.advance(kit, Duration.new!(day: 4))
    assert Run.result(run) == {:ok, [1, 2, 3]}
    assert warnings(run) == []
  end

  test "tasks do too, with a warning that names the place", %{kit: kit, run: run} do
    {:ok, _started} = Run.start(run, "tasks")
    Test.advance(kit, Duration.new!(day: 4))
    assert Run.result(run) == {:ok, [1, 2, 3]}
    assert [%{"reason" => "NATIVE_CONCURRENCY", "message" => message}] = warnings(run)
    assert message =~ "replay_test.exs:"
  end

  test "a cancelled branch takes no signal", %{kit: kit, run: run} do
    {:ok, _started} = Run.start(run, "cancel")
    Test.advance(kit, 0)
    :ok = Run.signal(run, :item, 7)
    assert Run.result(run) == {:ok, 7}
  end

  test "a native timeout of an operation blocks the run", %{run: run} do
    assert blocked(run, "yield") =~ "Task.yield"
  end

  test "the timeout of a stream of tasks blocks the run", %{run: run} do
    assert blocked(run, "stream") =~ "the timeout of a Task"
  end

  test "a native sleep only causes a warning", %{run: run} do
    assert Run.run(run, "sleep") == {:ok, 7}
    assert [%{"reason" => "FOREIGN_WAIT", "message" => "Process.sleep at " <> _}] = warnings(run)
  end

  test "a native sleep in a parallel task only causes a warning", %{run: run} do
    assert Run.run(run, "parallel sleep") == {:ok, 7}
    assert Enum.any?(warnings(run), &(&1["reason"] == "FOREIGN_WAIT"))
  end

  test "a native sleep that wins against an operation blocks the run", %{run: run} do
    assert blocked(run, "first sleep") =~ "Process.sleep"
  end

  test "a wait behind a losing branch causes a warning", %{run: run} do
    assert Run.run(run, "loser") == {:ok, "timeout"}
    assert [%{"reason" => "OVERLAPPING_WAITS", "message" => message}] = warnings(run)
    assert message =~ "early/item"
  end

  test "a branch can wait for a message from another", %{run: run} do
    assert Run.run(run, "message") == {:ok, 7}
  end

  test "other arguments in a replay block the run", %{run: run} do
    assert blocked(run, "drift") =~ "charge"
  end

  test "a parent matches the exception of its child's step", %{run: run} do
    assert Run.run(run, "parent") == {:ok, [7, 2030]}
  end

  test "a cause keeps the step's reason, without credentials and large fields", %{run: run} do
    {:ok, _result} = Run.run(run, "causes")
    assert_receive {:term, {:bad_request, "no card"}}
    assert_receive {:exception, %Declined{amount: 7, body: nil, response: response}}

    assert response == %{
             headers: [
               {"retry-after", "3"},
               {"x-api-key", "[redacted]"},
               {~c"cookie", ~c"[redacted]"}
             ],
             source: "db://[redacted]@db?pool=2&password=[redacted]",
             uri: URI.parse("db://[redacted]@db?key=[redacted]"),
             raw: ~s(Authorization: [redacted]\n{"id":"p1","token":"[redacted]"})
           }

    assert [%{"reason" => "ERROR_NOT_RESTORED", "message" => message}] = warnings(run)
    assert message =~ "[:body, :response] of Callboard.ReplayTest.Declined"
  end

  test "a cause keeps ordinary URLs, requests and headers", %{run: run} do
    response = %{
      "url" => "https://shop.example?to=ada@shop.example",
      "request" => %{"idempotency_key" => "p1", "term" => "monthly"},
      "headers" => %{"retry-after" => "3"}
    }

    assert Run.run(run, %{response: response}) == {:ok, response}
    assert warnings(run) == []
  end

  test "the next attempt receives the last checkpoint that fits", %{run: run} do
    assert Run.run(run, "checkpoint") == {:ok, 7}
  end

  test "the next attempt receives a checkpoint that JSON would change", %{run: run} do
    assert Run.run(run, "terms") == {:ok, nil}

    for term <- [
          :uploaded,
          ~D[2027-01-04],
          %{next: 3},
          %{1 => 2.0},
          {1, <<255>>},
          %{"$term" => "x"}
        ],
        do: assert_received({:checkpoint, ^term})
  end

  test "a checkpoint gets an added field, and warns of a rename", %{run: {flow, id}} do
    for {change, expected} <- [
          added: [],
          field: ["FIELD_NOT_RESTORED"],
          removed: ["FIELD_NOT_RESTORED"],
          module: ["FIELD_NOT_RESTORED"]
        ] do
      run = {flow, "#{id}-#{change}"}
      assert Run.run(run, "old checkpoint #{change}") == {:ok, change != :module}
      assert Enum.map(warnings(run), & &1["reason"]) == expected
    end
  end

  test "a struct in a cause gets an added field", %{run: run} do
    assert Run.run(run, "old cause") == {:ok, true}
  end

  test "the client warns only outside a step", %{run: {flow, id} = run} do
    assert {:ok, _result} = Run.run(run, "client in a step")
    assert warnings(run) == []
    assert {:ok, _result} = Run.run({flow, id <> "-outside"}, "client")
    assert [%{"message" => message}] = warnings({flow, id <> "-outside"})
    assert message =~ "uses the client outside a step"
  end

  for input <- ["agent", "table", "counters"] do
    test "a step that captures the function's #{input} warns", %{run: {flow, id}} do
      run = {flow, id <> unquote(input)}
      {:ok, _result} = Run.run(run, unquote(input))
      assert {:ok, %{"warnings" => [%{"message" => message}]}} = Run.status(run)
      assert message =~ ~s(the step "add" captures a process, an ETS table or counters)
    end
  end

  test "an undo waits for a step that outlasts its timeout", %{run: run} do
    {:ok, _started} = Run.start(run, "late")
    {:ok, _watch} = Run.watch_status(run)
    assert_receive {:aborted, step, attempt}
    assert_receive {:callboard, _watch, {:page, %{rows: [%{status: "compensating"}]}}}
    send(step, :finish)
    assert_receive {:undo, result, key}
    assert {result, key} == {"room", attempt.idempotency_key}
    assert {:error, _timeout} = Run.result(run)
  end

  test "a signal starts a run whose custom status can be watched", %{run: run} do
    {:ok, _watch} = Run.watch_status(run, as: :date)
    day = ~D[2030-01-02]
    assert {:ok, %{"created" => true}} = Run.signal_with_start(run, :item, day, "status")
    assert_receive {:callboard, _watch, {:page, %{rows: [%{custom_status: ^day}]}}}
    assert Run.custom_status(run, as: :date) == {:ok, day}
    assert {:ok, %{"created" => false}} = Run.signal_with_start(run, :item, 2, "status")
    assert Run.result(run) == {:ok, 2}
  end

  # The run is terminated, because its retries would slow down the clock of later tests.
  defp blocked(run, input) do
    assert {:error, %Error{reason: "RUN_BLOCKED", message: message}} = Run.run(run, input)
    Callboard.call!(run, :terminate)
    message
  end

  defp warnings(run), do: Callboard.call!(run, :status)["warnings"] || []
end
