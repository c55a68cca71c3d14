defmodule Script do
  @moduledoc "The workflow of tests/workflows/README.md."
  use Callboard.Workflow, name: "Script", tool: "Runs a program."
  import Callboard.Workflow
  alias Callboard.Error

  @impl true
  def run(wf, program), do: Enum.map(program, &run(&1["op"], wf, &1["name"], &1))

  defp run("step", wf, name, it) do
    event = %{run: wf.id, name: wf.prefix <> name, event: "step", value: nil}

    opts = [
      retry: present(attempts_max: it["attempts"], pause: it["pause_ms"]),
      timeout: it["timeout_ms"],
      limit: it["limit"] && limit(it["limit"]),
      undo: it["undo"] && (&body(wf, it["undo"], %{event | event: "undo", value: &1}, &2))
    ]

    step!(wf, name, &body(wf, it, event, &1), present(opts))
  end

  defp run("sleep", wf, name, %{"until_ms" => ms}),
    do: none(sleep_until!(wf, name, DateTime.from_unix!(ms, :millisecond)))

  defp run("sleep", wf, name, it), do: none(sleep!(wf, name, it["ms"]))
  defp run("now", wf, name, _it), do: DateTime.to_unix(now!(wf, name), :millisecond)

  defp run("signal", wf, name, it) do
    with {:ok, value} <- signal!(wf, name, timeout: it["timeout_ms"]), do: value
  end

  defp run("sender", wf, name, _it) do
    {:ok, value, sender} = signal_with_sender!(wf, name)
    %{value: value, sender: sender || ""}
  end

  defp run("end_stream", wf, name, it),
    do: none(end_stream!(wf, name, {Tokens, it["key"]}, error: it["error"]))

  defp run("call", wf, name, it) do
    actor = {it["type"], it["key"]}
    undo = it["undo"] && fn _reply -> {actor, {it["undo"], it["argument"]}} end
    call!(wf, name, actor, {it["action"], it["argument"]}, undo: undo)
  end

  defp run("tell", wf, name, it),
    do: none(cast!(wf, name, {it["type"], it["key"]}, {it["action"], it["argument"]}))

  defp run("child", wf, name, it), do: child!(wf, name, Script, it["do"], id: it["id"])

  defp run("all", wf, _name, %{"branches" => branches}) do
    branches
    |> Enum.with_index()
    |> Task.async_stream(fn {program, index} -> {index, try_run(wf, program)} end,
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

  defp run("race", wf, name, it) do
    branches = for {branch, program} <- it["branches"], do: {branch, &run(&1, program)}
    {winner, value} = race!(wf, name, branches)
    %{winner: winner, value: value}
  end

  defp run("limit", wf, name, it), do: none(limit!(wf, name, limit(it["limit"])))

  defp run("patched", wf, name, it),
    do: run(wf, if(patched?(wf, name), do: it["new"], else: it["old"]))

  defp run("version", wf, _name, it),
    do: run(wf, it["programs"][System.get_env("CALLBOARD_HOST_VERSION")])

  defp run("scope", wf, name, it), do: run(scope(wf, name), it["do"])
  defp run("shielded", wf, _name, it), do: run(shielded(wf), it["do"])

  defp run("repeat", wf, name, it),
    do: List.last(for i <- 0..(it["times"] - 1)//1, do: run(scope(wf, "#{name}-#{i}"), it["do"]))

  defp run("catch", wf, _name, it) do
    run(wf, it["do"])
  catch
    :error, %Error{reason: reason} -> %{caught: reason}
    _kind, _reason -> %{caught: "OTHER"}
  end

  defp run("restart", wf, _name, it), do: restart!(wf, it["do"])
  defp run("fail", _wf, _name, it), do: raise(Error.new(it["reason"], "the script failed"))
  defp run("throw", _wf, _name, _it), do: raise("boom")

  defp try_run(wf, program) do
    run(wf, program)
  rescue
    error -> error
  end

  defp body(wf, it, event, attempt) do
    Process.flag(:trap_exit, true)
    event = Map.merge(event, %{attempt: attempt.number, key: attempt.idempotency_key})
    record(event)
    if it["write"], do: Writer.write(wf, it["write"])
    if it["until"], do: await_file(it["until"], event)
    if it["hang"], do: Process.sleep(:timer.hours(1))
    if attempt.number <= (it["throws"] || 0), do: raise("boom")
    if it["fail"], do: raise(Error.new(it["fail"], "the step failed"))
    if it["nested"], do: sleep!(wf, "nested", 1)

    cond do
      it["bytes"] -> String.duplicate("x", it["bytes"])
      it["unencodable"] -> self()
      true -> it["value"]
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

  defp record(event), do: File.write!(path("events"), JSON.encode!(event) <> "\n", [:append])
  defp path(name), do: Path.join(System.fetch_env!("SCRIPT_DIRECTORY"), name)
  defp present(opts), do: Enum.filter(opts, &elem(&1, 1))
  defp none(:ok), do: nil
end
