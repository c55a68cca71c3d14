defmodule Script do
  @moduledoc "The workflow of tests/workflows/README.md."
  use Callboard.Workflow, name: "Script", tool: "Runs a program."
  import Callboard.Workflow
  alias Callboard.{Error, Workflow.Branch}

  defmodule Declined do
    @moduledoc "The host's own error class."
    defexception [:amount, message: "declined"]
  end

  @impl true
  def run(wf, program) do
    # The check of captured values skips a map with a reference, as it does a client.
    execution = %{id: Base.encode16(:rand.bytes(8)), client: make_ref()}
    shared = %{notes: :ets.new(:notes, [:public, :ordered_set]), execution: execution}
    run(wf, shared, program)
  end

  defp run(wf, shared, program), do: Enum.map(program, &run(&1["op"], wf, shared, &1["name"], &1))

  defp run("step", wf, shared, name, it) do
    event = Map.put(event(wf, shared, name, "step", nil), :seen, :ets.info(shared.notes, :size))
    args = arguments(shared, it)

    opts = [
      args: args,
      shutdown: (it["ms"] || it["hang"]) && :infinity,
      retry: present(attempts_max: it["attempts"], pause: it["pause_ms"]),
      timeout: it["timeout_ms"],
      limit: it["limit"] && limit(it["limit"]),
      undo: it["undo"] && (&body(wf, it["undo"], %{event | event: "undo", value: &1}, &2))
    ]

    body =
      if args,
        do: fn _argument, attempt -> body(wf, it, event, attempt) end,
        else: &body(wf, it, event, &1)

    step!(wf, name, body, present(opts))
  end

  defp run("sleep", wf, _shared, name, %{"until_ms" => ms}),
    do: none(sleep_until!(wf, name, DateTime.from_unix!(ms, :millisecond)))

  defp run("sleep", wf, _shared, name, it), do: none(sleep!(wf, name, it["ms"]))
  defp run("now", wf, _shared, name, _it), do: DateTime.to_unix(now!(wf, name), :millisecond)

  defp run("signal", wf, _shared, name, it) do
    with {:ok, value} <- signal!(wf, name, timeout: it["timeout_ms"]), do: value
  end

  defp run("sender", wf, _shared, name, _it) do
    {:ok, value, sender} = signal_with_sender!(wf, name)
    %{value: value, sender: sender || ""}
  end

  defp run("end_stream", wf, _shared, name, it),
    do: none(end_stream!(wf, name, {Tokens, it["key"]}, error: it["error"]))

  defp run("call", wf, _shared, name, it) do
    actor = {it["type"], it["key"]}

    undo =
      it["undo"] &&
        fn _reply -> if it["undo"] != "", do: {actor, {it["undo"], it["argument"]}} end

    call!(wf, name, actor, {it["action"], it["argument"]}, undo: undo)
  end

  defp run("tell", wf, _shared, name, it),
    do: none(cast!(wf, name, {it["type"], it["key"]}, {it["action"], it["argument"]}))

  defp run("child", wf, _shared, name, it), do: child!(wf, name, Script, it["do"], id: it["id"])

  defp run("all", wf, shared, _name, %{"branches" => branches, "native" => true}) do
    branches
    |> Enum.with_index()
    |> Task.async_stream(fn {program, index} -> {index, try_run(wf, shared, program)} end,
      ordered: false,
      timeout: :infinity,
      max_concurrency: length(branches) + 1
    )
    |> Enum.map(fn {:ok, {index, result}} ->
      if is_exception(result), do: raise(result), else: {index, result}
    end)
    |> Enum.sort()
    |> Enum.map(&elem(&1, 1))
  end

  defp run("all", wf, shared, _name, it), do: Branch.await_all!(branches(wf, shared, it))

  defp run("first", wf, shared, _name, it) do
    branches = branches(wf, shared, it)
    first = Branch.await_first(branches)
    Enum.each(branches, &Branch.cancel/1)
    %{index: Enum.find_index(branches, &(&1 == first)), value: Branch.await!(first)}
  end

  defp run("note", wf, shared, name, it) do
    result = run(wf, shared, it["do"])
    :ets.insert(shared.notes, {{System.monotonic_time(), make_ref()}, [name, result]})
    record(event(wf, shared, name, "note", result))
    result
  end

  defp run("finally", wf, shared, name, it) do
    run(wf, shared, it["do"])
  after
    record(event(wf, shared, name, "left", nil))
  end

  defp run("catch_own", wf, shared, _name, it) do
    run(wf, shared, it["do"])
  catch
    :error, %Error{cause: %Declined{amount: amount}} -> %{declined: amount}
  end

  defp run("release", wf, _shared, name, _it), do: none(release!(wf, name))
  defp run("status", wf, _shared, _name, it), do: none(set_status!(wf, it["value"]))

  defp run("race", wf, shared, name, it) do
    branches = for {branch, program} <- it["branches"], do: {branch, &run(&1, shared, program)}
    {winner, value} = race!(wf, name, branches)
    %{winner: winner, value: value}
  end

  defp run("limit", wf, _shared, name, it), do: none(limit!(wf, name, limit(it["limit"])))

  defp run("patched", wf, shared, name, it),
    do: run(wf, shared, if(patched?(wf, name), do: it["new"], else: it["old"]))

  defp run("version", wf, shared, _name, it),
    do: run(wf, shared, it["programs"][System.get_env("CALLBOARD_HOST_VERSION")])

  defp run("scope", wf, shared, name, it), do: run(scope(wf, name), shared, it["do"])
  defp run("shielded", wf, shared, _name, it), do: run(shielded(wf), shared, it["do"])

  defp run("repeat", wf, shared, name, it),
    do:
      List.last(
        for i <- 0..(it["times"] - 1)//1, do: run(scope(wf, "#{name}-#{i}"), shared, it["do"])
      )

  defp run("catch", wf, shared, _name, it) do
    run(wf, shared, it["do"])
  catch
    :error, %Error{reason: reason} -> %{caught: reason}
    _kind, _reason -> %{caught: "OTHER"}
  end

  defp run("restart", wf, _shared, _name, it), do: restart!(wf, it["do"])

  defp run("fail", _wf, _shared, _name, it),
    do: raise(Error.new(it["reason"], "the script failed"))

  defp run("throw", _wf, _shared, _name, _it), do: raise("boom")

  defp branches(wf, shared, it),
    do: for(program <- it["branches"], do: Branch.async(wf, fn -> run(wf, shared, program) end))

  defp arguments(shared, %{"observe" => true}), do: [:ets.match(shared.notes, {:_, :"$1"})]
  defp arguments(_shared, %{"argument" => argument}), do: [argument]
  defp arguments(_shared, _it), do: nil

  defp event(wf, shared, name, kind, value),
    do: %{
      run: wf.id,
      name: wf.prefix <> name,
      event: kind,
      value: value,
      execution: shared.execution
    }

  defp try_run(wf, shared, program) do
    run(wf, shared, program)
  rescue
    error -> error
  end

  defp body(wf, it, event, attempt) do
    Process.flag(:trap_exit, true)
    event = Map.merge(event, %{attempt: attempt.number, key: attempt.idempotency_key})
    event = Map.merge(event, Map.take(attempt, [:checkpoint, :step_key]))
    record(event)
    if it["write"], do: Writer.write(wf, it["write"])
    if is_map_key(it, "checkpoint"), do: heartbeat!(it["checkpoint"])
    if it["counts"] && attempt.number == 1, do: count(1, event)
    if attempt.number <= (it["exit"] || 0), do: System.halt(1)
    if it["ms"], do: work(it["ms"], event)
    if it["until"], do: await_file(it["until"], event)
    if it["hang"], do: Process.sleep(:timer.hours(1))
    if attempt.number <= (it["throws"] || 0), do: raise("boom")
    if it["fail"], do: raise(Error.new(it["fail"], "the step failed"))

    if it["decline"],
      do: raise(Error.new("DECLINED", "declined", cause: %Declined{amount: it["decline"]}))

    if it["nested"], do: sleep!(wf, "nested", 1)

    cond do
      it["lossy"] -> %{1 => 1}
      it["bytes"] -> String.duplicate("x", it["bytes"])
      it["unencodable"] -> self()
      true -> it["value"]
    end
  end

  defp work(ms, event) do
    Process.sleep(ms)
    record(%{event | event: if(event.event == "undo", do: "undone", else: "ended")})
  end

  defp count(item, event) do
    heartbeat!(item)

    receive do
      {:EXIT, _pid, :shutdown} -> :ok
    after
      0 ->
        record(%{event | event: "counted"})
        Process.sleep(10)
        count(item + 1, event)
    end
  end

  defp await_file(name, event) do
    receive do
      {:EXIT, _pid, :shutdown} ->
        record(%{event | event: "aborted"})
        raise "aborted"
    after
      10 -> File.exists?(path(name)) or await_file(name, event)
    end
  end

  defp limit(it),
    do:
      present(
        key: it["key"],
        concurrency: it["concurrency"],
        rate: it["rate"],
        period: it["period_ms"]
      )

  defp record(event) do
    line = JSON.encode!(%{event | execution: event.execution.id})
    File.write!(path("events"), line <> "\n", [:append, :raw])
  end

  defp path(name), do: Path.join(System.fetch_env!("SCRIPT_DIRECTORY"), name)
  defp present(opts), do: Enum.filter(opts, &elem(&1, 1))
  defp none(:ok), do: nil
end
