defmodule Callboard.Workflow.BranchMonitor do
  @moduledoc false
  # Finds the problems of branches that nothing awaits: the signals that they take, and their
  # operations after a lost race. A lineage is a process and its ancestors.

  # `:losers` have lost a `Branch.await_first`, and were not awaited since. `:taken` has, for each
  # signal, the wait and the loser that received it. `:prefixes` has the losers of `race!`.
  defstruct losers: MapSet.new(), taken: %{}, prefixes: %{}

  @type t :: %__MODULE__{}
  @type warning :: {reason :: String.t(), message :: String.t()}

  @spec awaited(t(), [pid()]) :: t()
  def awaited(monitor, pids),
    do: update_in(monitor.losers, &MapSet.difference(&1, MapSet.new(pids)))

  @spec lost_await(t(), [pid()]) :: t()
  def lost_await(monitor, pids), do: update_in(monitor.losers, &Enum.into(pids, &1))

  @doc "Adds losers of `race!`, each with the prefix of the operations that the node stops."
  @spec lost_race(t(), %{pid() => String.t()}) :: t()
  def lost_race(monitor, prefixes), do: update_in(monitor.prefixes, &Map.merge(&1, prefixes))

  @doc "Records the response to an operation."
  @spec received(t(), [pid()], map(), map()) :: t()
  def received(monitor, lineage, %{name: name, signal: %{signal: signal}}, response) do
    loser = loser(monitor, lineage)

    if loser && !response["error"] && !response["timed_out"],
      do: put_in(monitor.taken[signal], {name, loser}),
      else: monitor
  end

  def received(monitor, _lineage, _fields, _response), do: monitor

  @doc "Checks an operation of a cancelled branch. `count` is 1 if the branch did not know of that."
  @spec refused_clean_up(map(), pos_integer()) :: [warning()]
  def refused_clean_up(fields, count) do
    if count > 1 and Enum.any?([:step, :call, :tell, :child], &is_map_key(fields, &1)) do
      message =
        "the operation #{inspect(fields.name)} has not run, because its branch was cancelled. " <>
          "If it is a clean-up, request it with Workflow.shielded/1. " <>
          "Otherwise, do not rescue the error of a stopped operation"

      [{"STEP_NOT_AWAITED", message}]
    else
      []
    end
  end

  @doc "Checks a new operation. A loser that waits again is a listener, which misses nothing."
  @spec missed_signal(t(), [pid()], map()) :: [warning()]
  def missed_signal(monitor, lineage, fields) do
    with {wait, loser} <- monitor.taken[fields[:signal][:signal]],
         true <- loser in monitor.losers and loser(monitor, lineage) == nil do
      message =
        "#{inspect(fields.name)} may have missed a signal, which #{inspect(wait)} received " <>
          "after it had lost a Branch.await_first; use race!, or Branch.cancel"

      [{"OVERLAPPING_WAITS", message}]
    else
      _none -> []
    end
  end

  @doc "Checks a function that returns or restarts. A loser that is still `running?` is a listener."
  @spec unread_signals(t(), (pid() -> boolean())) :: [warning()]
  def unread_signals(monitor, running?) do
    for {_signal, {wait, loser}} <- monitor.taken,
        loser in monitor.losers,
        not running?.(loser) do
      {"OVERLAPPING_WAITS",
       "#{inspect(wait)} has received a signal after it had lost a Branch.await_first, and the " <>
         "function has not read that branch's result; use race!, or Branch.cancel"}
    end
  end

  @doc "Checks whether an operation escapes the end of a race."
  @spec outer_handle(t(), [pid()], map() | nil) :: [warning()]
  def outer_handle(monitor, lineage, %{name: name, shielded: false}) when name != "" do
    for pid <- lineage, prefix = monitor.prefixes[pid], not String.starts_with?(name, prefix) do
      {"OUTER_HANDLE",
       "the operation #{inspect(name)} continues although its branch has lost a race; " <>
         "use the handle that the branch receives"}
    end
  end

  def outer_handle(_monitor, _lineage, _fields), do: []

  defp loser(monitor, lineage), do: Enum.find(lineage, &(&1 in monitor.losers))
end
