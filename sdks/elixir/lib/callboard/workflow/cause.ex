defmodule Callboard.Workflow.Cause do
  @moduledoc false
  # Stores the application's own exception, or the reason of its `{:error, reason}`, with the error
  # of a step or a child run.

  alias Callboard.Workflow.{Credentials, StoredStructs}

  @bytes_max 16 * 1024
  @prefix "elixir:"
  # The version of the external term format, and the tag of an uncompressed map.
  @map_header <<131, 116>>

  @doc "Omits the largest fields of a struct until it fits. Any other large term becomes `nil`."
  @spec dump(term()) :: String.t() | nil
  def dump(nil), do: nil
  def dump(cause), do: cause |> data() |> Credentials.redact() |> encode(cause)

  @doc """
  Returns the cause, and the end of a warning if it is not the original one. The cause is `nil` for
  an exception whose module this program lacks, which is expected of a `foreign?` child.
  """
  @spec load(String.t() | nil, boolean()) :: {term(), String.t() | nil}
  def load(text, foreign?) do
    {lost, stored} = Map.pop(decode(text), :__lost__)

    loss = changed(stored, foreign?) || omitted(lost)

    cond do
      not is_exception(stored) -> {StoredStructs.complete(Map.get(stored, :reason)), loss}
      StoredStructs.defined?(stored.__struct__) -> {StoredStructs.complete(stored), loss}
      foreign? -> {nil, nil}
      true -> {nil, loss}
    end
  end

  defp decode(text) do
    # Only hosts write this text. With :safe, a replay would depend on which modules are loaded.
    with @prefix <> encoded <- text,
         {:ok, @map_header <> _ = binary} <- Base.decode64(encoded) do
      data(:erlang.binary_to_term(binary))
    else
      _other -> %{}
    end
  rescue
    ArgumentError -> %{}
  end

  defp changed(stored, foreign?) do
    Enum.find_value(StoredStructs.changes(stored), fn
      {:missing, struct} ->
        if not foreign?, do: missing(struct)

      # No handler can read that field, and an error is never stored again.
      {:removed, _module, _fields} ->
        nil

      {:renamed, module, fields} ->
        "has the fields #{inspect(fields)}, which #{inspect(module)} no longer has, and lacks " <>
          "another field; if you have renamed a field, keep the old name too until this run has finished"
    end)
  end

  defp missing(%module{} = stored) do
    kind = if is_exception(stored), do: "exception", else: "struct"

    "has a cause that no handler can match, because this program lacks the #{kind} " <>
      "#{inspect(module)}; if you have renamed it, keep the old module too until this run has finished"
  end

  defp omitted(nil), do: nil

  defp omitted(lost) do
    "has lost data in #{lost}, because the journal omits credentials, functions, processes and " <>
      "large values; inspect the error inside the step"
  end

  defp encode(cause, original) do
    stored = if is_exception(cause), do: cause, else: %{reason: cause}
    binary = :erlang.term_to_binary(Map.put(stored, :__lost__, lost(cause, original)))
    text = @prefix <> Base.encode64(binary)
    if byte_size(text) <= @bytes_max, do: text, else: encode(shrink(cause), original)
  end

  defp shrink(%_module{} = cause) do
    case Enum.reject(Map.to_list(cause), fn {_name, value} -> is_atom(value) end) do
      [] -> nil
      fields -> %{cause | elem(Enum.max_by(fields, &:erlang.external_size/1), 0) => nil}
    end
  end

  defp shrink(_cause), do: nil

  defp lost(cause, cause), do: nil

  # An exception such as KeyError holds arbitrary terms, which only explain a bug.
  defp lost(%module{} = cause, original) do
    if not (is_exception(cause) and Application.get_application(module) == :elixir) do
      names = for {name, value} <- Map.to_list(cause), value !== Map.get(original, name), do: name
      "the fields #{inspect(Enum.sort(names))} of #{inspect(module)}"
    end
  end

  defp lost(_cause, _original), do: "its reason"

  defp data(term) when is_atom(term) or is_number(term) or is_bitstring(term) or term == [],
    do: term

  defp data([head | tail]), do: [data(head) | data(tail)]
  defp data(term) when is_tuple(term), do: term |> Tuple.to_list() |> data() |> List.to_tuple()
  defp data(term) when is_map(term), do: term |> Map.to_list() |> data() |> Map.new()
  # Functions, processes, ports and references mean nothing in a replay.
  defp data(_term), do: nil
end
