defmodule Callboard.Workflow.UntypedValue do
  @moduledoc false
  # Reports a value without a declared type that its receiver could misread without an error.

  alias Callboard.{Request, Struct, Workflow}
  alias Callboard.Workflow.Execution

  # The metadata entry of a child whose parent declares no type for the result.
  @untyped_entry "workflow-untyped-result"

  @doc "Checks a step's result, or the input of a child or a restart."
  @spec check(Workflow.t(), String.t(), term(), Struct.type() | nil) :: :ok
  def check(wf, subject, value, type) when type in [nil, :any] and value != :ok,
    do: report(wf, "FIELD_NOT_STORED", subject, loss(value) || changed_term(value))

  def check(_wf, _subject, _value, _type), do: :ok

  @doc "Tells a child if its result is read without a type, because only the child sees the term."
  @spec mark_child(keyword()) :: keyword()
  def mark_child(opts) do
    metadata = Map.put(Request.metadata(opts[:metadata], "metadata"), @untyped_entry, "true")
    if opts[:as] in [nil, :any], do: Keyword.put(opts, :metadata, metadata), else: opts
  end

  @doc "Checks the function's result. The node warns the run's parents."
  @spec check_result(Workflow.t(), map(), term(), Struct.type() | nil) :: :ok
  def check_result(wf, turn, value, type) when type in [nil, :any] and value != :ok do
    changed = if turn["metadata"][@untyped_entry], do: changed_term(value)
    subject = "the result of the child #{turn["actor"]["type"]}"
    report(wf, "RESULT_NOT_STORED", subject, loss(value) || changed)
  end

  def check_result(_wf, _turn, _value, _type), do: :ok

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
