defmodule Callboard.Workflow.NativeChecks do
  @moduledoc false
  # Reports the native waits and processes of a function, which a replay may not repeat.

  alias Callboard.Workflow.{Channel, Processes, Scheduler, Wait}

  @doc "Reports a foreign wait that has ended. One that only delays its process does not block the run."
  @spec ended_wait(Scheduler.t()) :: Scheduler.t()
  def ended_wait(state) do
    case Processes.ended_wait(state.processes) do
      nil ->
        state

      wait ->
        report(%{state | foreign: wait}, Processes.timeout_of_parked?(state.processes, wait))
    end
  end

  @doc "Checks an exit. While all processes wait, only a timer can end one that has an operation."
  @spec timeout(Scheduler.t(), pid()) :: Scheduler.t()
  def timeout(%{foreign: nil} = state, pid)
      when is_map_key(state.pending, pid) and state.processes.waits != nil,
      do: %{state | foreign: %Wait{kind: :join}}

  def timeout(state, _pid), do: state

  @doc "Checks an await. In a replay, the operation of another branch may end before the foreign wait."
  @spec winner(Scheduler.t(), {pid(), term()}) :: Scheduler.t()
  def winner(state, {pid, tag}) do
    decided? = match?(%{tag: ^tag, open?: true}, state.races[pid])

    if decided? and state.foreign != nil and state.pending != %{},
      do: report(state, true),
      else: state
  end

  @doc "Blocks the run if a foreign wait has led to the stop of an operation."
  @spec abandoned(Scheduler.t()) :: Scheduler.t()
  def abandoned(state), do: if(state.foreign, do: report(state, true), else: state)

  @doc "Warns of a request from a process that is not a branch."
  @spec caller(Scheduler.t(), pid()) :: Scheduler.t()
  def caller(state, pid) do
    if Processes.native?(state.processes, pid) and
         "NATIVE_CONCURRENCY" not in state.channel.warnings do
      message =
        "a Task or another process began an operation#{Wait.place(Wait.stack(pid))}, and a replay " <>
          "may start such processes in another order; use Callboard.Workflow.Branch.async/2"

      update_in(state.channel, &Channel.notice(&1, "NATIVE_CONCURRENCY", message, false))
    else
      state
    end
  end

  defp report(state, blocks?) do
    message =
      "#{Wait.describe(state.foreign)} woke the function, which a replay cannot repeat; " <>
        "use sleep!, race! or the operation's timeout, or move the wait into a step"

    update_in(state.channel, &Channel.notice(&1, "FOREIGN_WAIT", message, blocks?))
  end
end
