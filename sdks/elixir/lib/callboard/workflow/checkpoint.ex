defmodule Callboard.Workflow.Checkpoint do
  @moduledoc false
  # The stored form of a checkpoint. Only an interrupted step reads one, so a value that JSON
  # changes would make that step differ from an uninterrupted one.

  alias Callboard.{JSON, Workflow}
  alias Callboard.Workflow.{Execution, StoredStructs}

  @tag "$term"
  # Limits the text that the console shows beside an encoded term.
  @text_max 200

  @doc "Returns plain JSON if that keeps the value, and otherwise the encoded term."
  @spec dump!(term()) :: term()
  def dump!(value) do
    case exact_json(value) do
      {:ok, json} -> json
      :error -> %{@tag => encode!(value), "text" => String.slice(inspect(value), 0, @text_max)}
    end
  end

  @spec load!(term()) :: term()
  def load!(%{@tag => encoded}) when is_binary(encoded),
    do: encoded |> Base.decode64!() |> :erlang.binary_to_term()

  def load!(json), do: JSON.load!(json, "checkpoint")

  @doc "Adapts a loaded checkpoint to the current structs, and warns of a loss."
  @spec restore(Workflow.t(), String.t(), term()) :: term()
  def restore(wf, step, checkpoint) do
    for change <- Enum.take(StoredStructs.changes(checkpoint), 1) do
      message =
        "the checkpoint of the step #{inspect(step)} has #{describe(change)}; if you have " <>
          "renamed or removed it, the step may repeat its work, so keep the old name until this run has finished"

      Execution.warn(wf, "FIELD_NOT_RESTORED", message)
    end

    StoredStructs.complete(checkpoint)
  end

  defp describe({:missing, %module{}}), do: "the unknown struct #{inspect(module)}"

  defp describe({_renamed_or_removed, module, [field | _]}),
    do: "the field #{inspect(field)}, which #{inspect(module)} no longer has"

  defp exact_json(%{@tag => _}), do: :error

  defp exact_json(value) do
    json = JSON.dump!(value, "checkpoint")
    {:ok, stored} = JSON.parse(JSON.encode(json))
    if load!(stored) === value, do: {:ok, json}, else: :error
  rescue
    _not_json -> :error
  end

  defp encode!(value) do
    data?(value) or
      raise ArgumentError,
            "a checkpoint cannot contain a function, a process, a port or a reference"

    Base.encode64(:erlang.term_to_binary(value))
  end

  defp data?([head | tail]), do: data?(head) and data?(tail)
  defp data?(tuple) when is_tuple(tuple), do: data?(Tuple.to_list(tuple))
  defp data?(map) when is_map(map), do: data?(Map.to_list(map))
  defp data?(term), do: term == [] or is_number(term) or is_atom(term) or is_bitstring(term)
end
