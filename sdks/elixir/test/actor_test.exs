defmodule Callboard.ActorTest do
  use ExUnit.Case, async: true
  import Callboard, only: [call: 2, call!: 2]
  import Probe, only: [run: 1]
  alias Callboard.{Context, Error, Test}

  defmodule Ticker do
    use Callboard.Actor,
      name: "Ticker",
      kind: :named,
      state: [],
      calls: [:get],
      casts: [:tick, :receive],
      timers: [tick: :timer.hours(1)],
      subscriptions: [{"news", deliver: :every}]

    @impl true
    def handle_call({:get, _}, _ctx, seen), do: {:reply, seen, seen}
    @impl true
    def handle_cast({action, message}, _ctx, seen),
      do: {:noreply, [message || "#{action}" | seen]}
  end

  setup_all do: [kit: start_supervised!({Test, actors: [Probe, Ticker]})]

  setup %{kit: kit, line: line} do
    Test.connect(kit)
    [a: {Probe, "a#{line}"}, b: {Probe, "b#{line}"}]
  end

  defp effects(list), do: run(fn _ctx, state -> {:noreply, state, list} end)

  test "raises, throws, exits and bad results fail only their turn", %{a: a} do
    call!(a, {:add, 1})

    for {text, action} <- [
          {"boom", fn _, _ -> raise "boom" <> <<255>> end},
          {"throw", fn _, _ -> throw(:up) end},
          {"exit", fn _, _ -> exit(:normal) end},
          {"exit", fn _, _ -> Process.exit(self(), :kill) end},
          {"exit", fn _, _ -> Task.await(Task.async(fn -> exit(:linked) end)) end},
          {"uncaught KeyError", fn ctx, _ -> Map.fetch!(ctx.tags, "private") end},
          {"must return", fn _, _ -> :ok end},
          {"reply is a tuple", fn _, _ -> {:reply, {:ok, 1}, 5} end},
          {"state is the atom :ok", fn _, _ -> {:noreply, :ok} end},
          {"effect()", fn _, _ -> {:noreply, 5, [:typo]} end},
          {"only one reply", fn _, _ -> {:reply, 1, 5, [{:forward, a, :get}]} end},
          {":typo is not in", fn _, _ -> {:error, Error.new("A", "b", code: :typo)} end},
          {"return the effect", fn _, _ -> Callboard.cast(a, :get) end}
        ] do
      assert {:error, %Error{kind: :exception, message: message}} = call(a, run(action))
      assert message =~ text
    end

    assert call!(a, :get) == 1
  end

  test "a caller's text cannot forge a log line" do
    crash = run(fn _, _ -> raise "a\nforged\e[0m\r" end)

    log =
      ExUnit.CaptureLog.capture_log([colors: [enabled: false]], fn ->
        call({Probe, "log"}, crash)
      end)

    assert log =~ "\n  | forged%1B[0m%0D"
  end

  test "a wrong argument is the caller's error", %{a: a} do
    for request <- [{:add, "1"}, :add, {:get, 1}],
        do: assert({:error, %{reason: "INVALID_ARGUMENT_PAYLOAD"}} = call(a, request))
  end

  test "nil and false are states", %{a: a} do
    for state <- [nil, false] do
      assert call!(a, run(fn _, _ -> {:noreply, state} end)) == nil
      assert call!(a, :get) == state
    end
  end

  test "a declared error passes through a nested call", %{a: a, b: b} do
    error = Error.new("GONE", "sold out", code: :not_found, metadata: %{"sku" => "x"})
    fail = run(fn _, _ -> {:error, error} end)
    assert call(a, run(fn _, _ -> call!(b, fail) end)) == {:error, error}
  end

  test "a repeated turn does not repeat its nested calls", %{a: a, b: b} do
    attempts = :atomics.new(1, [])

    action = fn ctx, state ->
      totals = for {:ok, n} <- Context.call_many(ctx, List.duplicate({b, {:add, 1}}, 40)), do: n
      totals = totals ++ [call!(b, {:add, 1})]
      if :atomics.add_get(attempts, 1, 1) == 1, do: raise(Error.new("BUSY", "", retry: true))
      {:reply, totals, state}
    end

    assert call!(a, run(action)) == Enum.to_list(1..41)
    assert {:atomics.get(attempts, 1), call!(b, :get)} == {2, 41}
  end

  test "a task of a turn cannot make a nested call", %{a: a, b: b} do
    task = fn -> catch_error(call(b, :get)).message end
    assert call!(a, run(fn _, s -> {:reply, Task.await(Task.async(task)), s} end)) =~ "call_many"
  end

  test "pipes and forwards let another actor reply", %{a: a, b: {_, key} = b} do
    assert call!(a, effects([{:pipe, b, {:add, 7}}])) == 7
    {:run, argument} = request = effects([{:forward, b, :echo}])
    assert call!(a, request) == [key, argument]
  end

  test "casts and named timers follow the clock", %{a: a, b: b, kit: kit} do
    hour = :timer.hours(1)

    timers =
      for {name, n} <- [kept: 1, dropped: 10], do: {:set_timer, name, {:add, n}, delay: hour}

    call!(a, effects([{:cast, b, {:add, 1}}, {:cast, b, {:add, 2}, delay: hour} | timers]))
    call!(a, effects(cancel_timer: :dropped))
    Test.advance(kit, 0)
    assert {call!(a, :get), call!(b, :get)} == {0, 1}
    Test.advance(kit, hour)
    assert {call!(a, :get), call!(b, :get)} == {1, 3}
    assert call!(a, run(&{:reply, DateTime.diff(Context.now(&1), DateTime.utc_now()), &2})) > 3000
  end

  test "interval timers and subscriptions run actions", %{a: a, kit: kit} do
    call!(Ticker, :get)
    call!(a, effects([{:broadcast, "news", "broadcast"}]))
    :ok = Callboard.publish("news", "published")
    Test.advance(kit, :timer.hours(2))
    assert ["broadcast", "published", "tick"] -- call!(Ticker, :get) == []
  end

  test "heartbeats let a turn outlast its timeout", %{a: a} do
    job = fn ctx, state ->
      for _step <- Stream.take(Stream.interval(200), 25), do: :ok = Context.heartbeat(ctx)
      {:reply, ctx.attempt, state}
    end

    assert call!(a, Probe.run(job, :brief)) == 1
  end
end
