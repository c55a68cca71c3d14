defmodule Callboard.Workflow.SharedState do
  @moduledoc false
  # Warns of a step that captures a process or a table of its workflow function. A replay creates
  # a new one, which lacks the step's writes, and which a step that is still running does not see.

  alias Callboard.Workflow
  alias Callboard.Workflow.Execution

  # These limits bound the work for each step.
  @terms_max 256
  @ancestors_max 16

  # Only a call can tell whether a reference is a table or counters, whose types are opaque.
  @dialyzer {:no_opaque, counters?: 1, owner: 1}

  @spec check(Workflow.t(), String.t(), function()) :: :ok
  def check(wf, step, body) do
    if shares?([body], wf.execution, @terms_max) do
      message =
        "the step #{inspect(step)} captures a process, an ETS table or counters of the " <>
          "function, and a replay creates another; pass values in :args, and return the step's results"

      Execution.warn(wf, "ARGUMENTS_CHANGED", message)
    end

    :ok
  end

  defp shares?(terms, _execution, left) when terms == [] or left == 0, do: false

  defp shares?([term | rest], execution, left) do
    counters?(term) or started_by?(owner(term), execution, @ancestors_max) or
      shares?(rest ++ parts(term, left), execution, left - 1)
  end

  defp parts(%Workflow{}, _count), do: []
  defp parts(fun, _count) when is_function(fun), do: elem(Function.info(fun, :env), 1)
  defp parts(map, count) when map_size(map) <= count, do: Map.values(map)
  defp parts(tuple, count) when tuple_size(tuple) <= count, do: Tuple.to_list(tuple)
  defp parts([head | tail], _count), do: [head, tail]
  defp parts(_term, _count), do: []

  # Counters have no owner, so those of the application count too.
  defp counters?({:write_concurrency, counters}), do: is_reference(counters)

  defp counters?(atomics) when is_reference(atomics) do
    is_map(:atomics.info(atomics))
  rescue
    ArgumentError -> false
  end

  defp counters?(_term), do: false

  defp owner(table) when is_reference(table) do
    :ets.info(table, :owner)
  rescue
    ArgumentError -> nil
  end

  defp owner(term), do: term

  defp started_by?(pid, execution, left) when is_pid(pid) and node(pid) == node() and left > 0 do
    case Process.info(pid, :parent) do
      {:parent, parent} -> parent == execution or started_by?(parent, execution, left - 1)
      nil -> false
    end
  end

  defp started_by?(_other, _execution, _left), do: false
end
