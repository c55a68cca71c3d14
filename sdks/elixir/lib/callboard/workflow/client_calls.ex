defmodule Callboard.Workflow.ClientCalls do
  @moduledoc false
  # Warns of a workflow function that uses the client outside a step.

  @spec enter_branch(pid()) :: term()
  def enter_branch(scheduler), do: Process.put(__MODULE__, scheduler)

  @doc "Warns if the caller is a branch of a workflow function, or one of its tasks."
  @spec check() :: :ok
  def check do
    message =
      "the function uses the client outside a step, so each replay repeats that request; " <>
        "use call! or cast! of Callboard.Workflow, or move the request into a step"

    scheduler = Enum.find_value([self() | Process.get(:"$callers", [])], &scheduler_of/1)
    if scheduler, do: send(scheduler, {:warn, "FOREIGN_WAIT", message})
    :ok
  end

  defp scheduler_of(pid) do
    case node(pid) == node() and :erlang.process_info(pid, {:dictionary, __MODULE__}) do
      {_key, scheduler} when is_pid(scheduler) -> scheduler
      _none -> nil
    end
  end
end
