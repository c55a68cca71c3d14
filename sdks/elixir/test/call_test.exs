defmodule Callboard.CallTest do
  use ExUnit.Case, async: true
  import Callboard
  import Probe, only: [run: 1]
  alias Callboard.{Context, Error, HTTP, HTTP.Socket, Test}

  setup_all do: [kit: start_supervised!({Test, actors: [Probe]})]

  setup %{kit: kit, line: line} do
    Test.connect(kit)
    [a: {Probe, "a/ü#{line}"}, b: {Probe, "b#{line}"}]
  end

  defp effects(list), do: run(fn _ctx, state -> {:noreply, state, list} end)

  test "a timer with a bare delay is rejected with the expected options" do
    assert_raise ArgumentError, ~r/keyword list with keys in \[:delay, :at/, fn ->
      Callboard.Effects.put(%{}, [{:set_timer, :t, :get, 500}])
    end
  end

  test "atoms are replies and arguments", %{a: a, b: b} do
    assert call(a, run(fn _ctx, state -> {:reply, :ok, state} end)) == {:ok, "ok"}
    assert call(a, {:toggle, :on}) == {:ok, :off}
    assert call({"Probe", "by name"}, {:toggle, :on}) == {:ok, "off"}

    nested = fn ctx, state ->
      results = [
        call(b, {:toggle, :on}) | Context.call_many(ctx, [{b, :get}, {b, {:toggle, :on}}])
      ]

      {:reply, inspect(results), state}
    end

    assert call!(a, run(nested)) == "[ok: :off, ok: 0, ok: :off]"
  end

  test "a client delays a call", %{a: a, kit: kit} do
    test = self()
    note = run(&{:reply, send(test, &1.metadata) && nil, &2})
    once = [delay: Duration.new!(hour: 1), idempotency_key: "once"]
    assert {:ok, name} = schedule(a, {:add, 1}, once)
    assert schedule(a, {:add, 1}, once) == {:ok, name}
    :ok = cast(a, note, delay: 1_000, metadata: [try: 3, kind: :late])
    now = call!(a, run(&{:reply, Context.now(&1), &2}), as: :datetime)
    :ok = cast(a, {:add, 10}, at: DateTime.add(now, 3, :hour))

    for {hours, total} <- [{0, 0}, {2, 1}, {2, 11}] do
      Test.advance(kit, Duration.new!(hour: hours))
      assert call!(a, :get) == total
    end

    assert_received %{"try" => "3", "kind" => "late"}

    assert {:error, %Error{reason: "UNKNOWN_TYPE", code: :not_found, kind: :platform}} =
             cast({"Missing", "a"}, :get, delay: 1)

    for opts <- [[], [delay: :infinity], [delay: 1, at: now], [delay: Duration.new!(month: 1)]],
        do: assert_raise(ArgumentError, fn -> schedule(a, :get, opts) end)
  end

  test "extreme times never run early", %{a: a, b: b, kit: kit} do
    for delay <- [:infinity, 2 ** 64] do
      assert {:error, error} = call(a, effects([{:set_timer, :end, {:add, 1}, delay: delay}]))
      assert error.message =~ "at most 100 years"
    end

    casts = [
      {:cast, b, {:add, 1}, delay: -5},
      {:cast, b, {:add, 10}, at: ~U[0001-01-01 00:00:00Z]},
      {:cast, b, {:add, 100}, at: ~U[9999-12-31 23:59:59.999999Z]}
    ]

    call!(a, effects(casts))
    Test.advance(kit, 0)

    for timeout <- [:infinity, 2 ** 64, Duration.new!(minute: 1)] do
      nested = run(fn _ctx, state -> {:reply, call!(b, :get, timeout: timeout), state} end)
      assert call!(a, nested, timeout: timeout) == 11
    end
  end

  test "a turn's timeout is not a declared error", %{a: a} do
    for _attempt <- 1..3 do
      assert {:error, error} = call(a, :slow, timeout: 1_000)
      assert error.kind != :declared and not is_map_key(error.metadata, "crashed")
    end
  end

  test "no metadata or pause hides an error", %{a: a} do
    metadata = %{left: 3, kind: :big, skus: ["a"], none: nil, pair: {1, 2}}
    texts = %{"left" => "3", "kind" => "big", "skus" => ~s(["a"]), "pair" => "{1, 2}"}

    for pause <- [:infinity, -1, 1.5, 2 ** 64] do
      error = Error.new("SOLD_OUT", "", metadata: metadata, retry_after: pause)
      assert {:error, received} = call(a, run(fn _, _ -> {:error, error} end))
      assert {received.reason, received.kind, received.metadata} == {"SOLD_OUT", :declared, texts}
    end
  end

  test "an action receives its tags and metadata as plain maps", %{a: a} do
    entries = Map.new(1..40, &{"k#{&1}", "v"})
    call!(a, effects(tags: entries))

    read =
      run(
        &{:reply, &1.tags == entries and Enum.all?(&1.metadata, fn {k, _} -> is_binary(k) end),
         &2}
      )

    assert call!(a, read, metadata: entries)
  end

  test "an event reaches a connector's sink", %{a: a} do
    # The event may still be pending when the connector is killed, which would block a shared clock.
    kit = start_supervised!({Test, actors: [Probe]})
    Test.connect(kit)
    {:ok, listener} = :gen_tcp.listen(0, [ip: {127, 0, 0, 1}] ++ Socket.options())
    {:ok, port} = :inet.port(listener)
    server = ["--server", HTTP.authority(hd(Test.client(kit).origins))]
    program = System.find_executable(System.get_env("CALLBOARD", "callboard"))
    start_connector(program, server ++ ["--allow-host", "127.0.0.1:#{port}"])
    file = Path.join(System.tmp_dir!(), "connectors-#{System.pid()}.yaml")
    on_exit(fn -> File.rm(file) end)
    File.write!(file, "sinks: {shipments: {http: {url: 'http://127.0.0.1:#{port}/'}}}")
    apply_connectors(program, server ++ ["connectors", "apply", file], HTTP.deadline(60_000))

    call!(a, effects([{:cast, "sink.shipments", {:emit, %{order: "o-17", status: :paid}}}]))
    assert JSON.decode!(receive_body(listener)) == %{"order" => "o-17", "status" => "paid"}
  end

  defp start_connector(program, args) do
    args = args ++ ~w(--listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 --log error)
    port = Port.open({:spawn_executable, program <> "-connect"}, args: args)
    {:os_pid, pid} = Port.info(port, :os_pid)
    on_exit(fn -> System.shell("kill -KILL #{pid}") end)
  end

  # The command fails until the connector process has registered.
  defp apply_connectors(program, args, deadline) do
    with {output, status} when status != 0 <- System.cmd(program, args, stderr_to_stdout: true) do
      assert HTTP.remaining(deadline) > 0, output
      apply_connectors(program, args, deadline)
    end
  end

  # Skips the connections with which the sink only checks the address.
  defp receive_body(listener) do
    {:ok, raw} = :gen_tcp.accept(listener, 60_000)

    case Socket.read_head(%Socket{raw: raw, deadline: HTTP.deadline(60_000)}) do
      {:ok, {_line, headers}, socket} ->
        {:ok, body, _socket} = Socket.read_body(socket, headers, 1_000)
        :ok = :gen_tcp.send(raw, "HTTP/1.1 204 No Content\r\n\r\n")
        body

      {:error, :closed} ->
        receive_body(listener)
    end
  end
end
