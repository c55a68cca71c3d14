defmodule Callboard.Workflow.UntypedValue do
  @moduledoc false
  # Reports a value without a declared type that its receiver could misread without an error.

  alias Callboard.{Struct, Workflow}
  alias Callboard.Workflow.Execution

  @doc "Checks a step's result, or the input of a child or a restart."
  @spec check(Workflow.t(), String.t(), term(), Struct.type() | nil) :: :ok
  def check(wf, subject, value, type) when type in [nil, :any] and value != :ok,
    do: report(wf, "FIELD_NOT_STORED", subject, loss(value) || changed_term(value))

  def check(_wf, _subject, _value, _type), do: :ok

  @doc "Checks the function's result. The node warns the run's parents, which may declare a type."
  @spec check_result(Workflow.t(), String.t(), term(), Struct.type() | nil) :: :ok
  def check_result(wf, workflow, value, type) do
    loss = if type in [nil, :any], do: loss(value)
    report(wf, "RESULT_NOT_STORED", "the result of the child #{workflow}", loss)
  end

  defp report(wf, reason, subject, loss) do
    if loss, do: Execution.warn(wf, reason, "#{subject} #{loss}")
    :ok
  end

  defp loss([{_key, _value} | _]) do
    "has a list of pairs, which is read as a map without an order; use a map, or declare a " <>
      "type such as `{:ordered_map, :string, :any}`"
  end

  defp loss([head | tail]), do: loss(head) || loss(tail)

  defp loss(map) when is_non_struct_map(map) do
    if Enum.any?(map, fn {key, _value} -> is_integer(key) end) do
      "has a map whose integer keys are read as strings; use strings, or declare a type such " <>
        "as `{:map, :integer, :any}`"
    else
      loss(Map.values(map))
    end
  end

  defp loss(_value), do: nil

  # A test such as `result[:fraud]` or `result == :done` is then false, and raises nothing.
  defp changed_term([head | tail]), do: changed_term(head) || changed_term(tail)

  defp changed_term(%module{}),
    do: "has the struct #{inspect(module)}, which is read as plain JSON; declare its type"

  defp changed_term(map) when is_map(map) do
    if Enum.any?(map, fn {key, _value} -> is_atom(key) end),
      do: "has a map whose atom keys are read as strings; use strings, or declare a struct",
      else: changed_term(Map.values(map))
  end

  defp changed_term(atom) when is_atom(atom) and atom not in [nil, true, false],
    do: "has an atom, which is read as a string; use a string, or declare a type"

  defp changed_term(_value), do: nil
end
