defmodule Callboard.Workflow.StepResult do
  @moduledoc false
  # Reports that the function does not receive a step's result, or another operation's value.

  alias Callboard.{JSON, JSON.Object, Struct, Turn, Workflow}
  alias Callboard.Workflow.Execution

  # The elements of a collection have the same type, so a sample limits the cost of each replay.
  @elements_max 100
  # Limits the notices about one value, each of which is an HTTP request.
  @fields_max 32

  @subjects %{
    step: "the stored result of the step",
    call: "the reply of the call",
    child: "the result of the child",
    signal: "the signal"
  }

  @doc "Decodes the value of an operation, and reports a type that no longer fits it."
  @spec restore!(Workflow.t(), atom(), String.t(), term(), Struct.type() | nil) :: term()
  def restore!(wf, kind, name, json, type) do
    JSON.load!(json, if(kind == :signal, do: "signal.#{name}", else: "result"), type || :any)
  rescue
    error ->
      # Callers can read notices, so they omit the exception, which may quote the value.
      finding = "#{@subjects[kind]} #{inspect(name)} does not fit its type"
      report_unfit(wf, kind, finding, Exception.format(:error, error, __STACKTRACE__))
      reraise error, __STACKTRACE__
  else
    value ->
      if kind == :signal,
        do: check_sent(wf, "the signal #{inspect(name)}", json, type),
        else: check_stored(wf, name, json, type)

      value
  end

  @doc "Checks the stored JSON tree against the type that the current code declares."
  @spec check_stored(Workflow.t(), String.t(), term(), Struct.type() | nil) :: :ok
  def check_stored(wf, operation, json, type) do
    subject = "the stored result of the operation #{inspect(operation)}"
    report_undeclared(wf, "FIELD_NOT_RESTORED", subject, json, type)
  end

  @doc "Checks an input or a signal. The node warns only if the first execution has read the field."
  @spec check_sent(Workflow.t(), String.t(), term(), Struct.type() | nil) :: :ok
  def check_sent(wf, subject, json, type),
    do: report_undeclared(wf, "FIELD_IGNORED", subject, json, type)

  # A field that was only removed counts too, because it makes the struct unequal to a new one.
  defp report_undeclared(wf, reason, subject, json, type) do
    for {field, renamed?} <- undeclared(type, json) |> Enum.uniq() |> Enum.take(@fields_max) do
      message =
        "#{subject} has the field #{inspect(field)}, which its type no longer reads; if you " <>
          "have renamed or removed the field, declare the old name until this run has finished"

      Execution.warn(wf, if(renamed?, do: reason, else: "FIELD_IGNORED"), message)
    end

    :ok
  end

  # A handler would take the exception for a failure of the step, which has succeeded.
  defp report_unfit(wf, :step, finding, trace) do
    label = "#{finding}, so a replay of the run #{inspect(wf.id)}"
    Turn.log_exception(label, %{"stack_trace" => trace})
    message = "#{finding} (see the host's log); deploy code that can read it"
    Execution.block(wf, "VALUE_NOT_RESTORED", message)
  end

  # Another program has written the value, so a handler may expect the exception.
  defp report_unfit(wf, _kind, finding, _trace) do
    message = "#{finding}; if a deploy has changed that type, the run may have taken another path"
    Execution.warn(wf, "VALUE_NOT_RESTORED", message)
  end

  defp undeclared({:optional, type}, json), do: undeclared(type, json)

  defp undeclared({kind, type}, json) when kind in [:list, :set] and is_list(json),
    do: json |> Enum.take(@elements_max) |> Enum.flat_map(&undeclared(type, &1))

  defp undeclared({_map, _keys, values}, json) when is_non_struct_map(json),
    do: undeclared({:list, values}, Map.values(Object.fields(json)))

  defp undeclared(type, json) when type not in [nil, :any] and is_non_struct_map(json),
    do: if(Struct.typed?(type), do: undeclared_in_struct(type, Object.fields(json)), else: [])

  defp undeclared(_type, _json), do: []

  defp undeclared_in_struct(module, json) do
    types = for {name, type, _default} <- module.__callboard_fields__(), do: {"#{name}", type}
    {known, unknown} = Map.split(json, Enum.map(types, &elem(&1, 0)))
    lacks_field? = map_size(known) < length(types)
    own = for {name, value} <- unknown, do: {name, lacks_field? and value != nil}
    own ++ Enum.flat_map(types, fn {name, type} -> undeclared(type, known[name]) end)
  end
end
