defmodule Callboard.Workflow.Attempt do
  @moduledoc false
  # Supervises the process of one attempt of a step.

  alias Callboard.Workflow.Outcome

  @watch_delay 100
  @shutdown 5_000

  @dialyzer {:no_return, run: 4}

  @doc "Returns the report. `watch` requests the message `{:stop, response}`."
  @spec run(pid(), (map() -> map()), map(), (-> term())) :: map()
  def run(execution, body, attempt, watch) do
    attempt = %{number: attempt["number"], idempotency_key: attempt["idempotency_key"]}
    Process.monitor(execution)

    {pid, _monitor} =
      spawn_monitor(fn ->
        Process.put(__MODULE__, true)
        exit({:shutdown, {__MODULE__, body.(attempt)}})
      end)

    with :timeout <- await(pid, @watch_delay) do
      watch.()
      await(pid, :infinity)
    end
  end

  @doc "Raises inside the body of a step, and inside its tasks."
  @spec check_outside!() :: nil
  def check_outside! do
    if Enum.any?([self() | Process.get(:"$callers", [])], &step?/1),
      do: raise("an operation cannot run inside a step, because a replay skips the step's body")
  end

  defp step?(pid),
    do:
      node(pid) == node() and
        match?({_, true}, :erlang.process_info(pid, {:dictionary, __MODULE__}))

  defp await(pid, timeout) do
    receive do
      {:DOWN, _, :process, ^pid, {:shutdown, {__MODULE__, report}}} -> report
      {:DOWN, _, :process, ^pid, reason} -> %{error: elem(Outcome.error({:exit, reason, []}), 1)}
      {:DOWN, _, :process, _execution, _reason} -> stop(pid, @shutdown)
      {:stop, %{"stop_within_ms" => ms}} -> stop(pid, ms)
    after
      timeout -> :timeout
    end
  end

  defp stop(pid, timeout) do
    Process.exit(pid, :shutdown)

    with :timeout <- await(pid, timeout) do
      # After a timeout the node does not wait, but the step still needs time to clean up.
      :timer.kill_after(max(@shutdown - timeout, 0), pid)
      %{unfinished: true}
    end
  end
end
