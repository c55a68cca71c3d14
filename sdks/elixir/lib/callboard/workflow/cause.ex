defmodule Callboard.Workflow.Cause do
  @moduledoc false
  # Stores the application's own exception with the error of a step or a child run.

  @bytes_max 16 * 1024
  @prefix "elixir:"
  # The version of the external term format, and the tag of an uncompressed map.
  @map_header <<131, 116>>

  @doc "Returns `nil` for anything but an exception that fits."
  @spec dump(term()) :: String.t() | nil
  def dump(exception) when is_exception(exception) do
    text = @prefix <> Base.encode64(:erlang.term_to_binary(data(exception)))
    if byte_size(text) <= @bytes_max, do: text
  end

  def dump(_other), do: nil

  @doc "Returns `nil` unless this program has the exception's module."
  @spec load(String.t() | nil) :: Exception.t() | nil
  def load(text) do
    # Only hosts write this text. With :safe, a replay would depend on which modules are loaded.
    with @prefix <> encoded <- text,
         {:ok, @map_header <> _ = binary} <- Base.decode64(encoded),
         %module{} = stored <- :erlang.binary_to_term(binary),
         exception when is_exception(exception) <- struct(module, Map.from_struct(data(stored))) do
      exception
    else
      _other -> nil
    end
  rescue
    _unknown in [ArgumentError, UndefinedFunctionError] -> nil
  end

  # Functions, processes, ports and references mean nothing in a replay.
  defp data(term) when is_atom(term) or is_number(term) or is_bitstring(term) or term == [],
    do: term

  defp data([head | tail]), do: [data(head) | data(tail)]
  defp data(term) when is_tuple(term), do: term |> Tuple.to_list() |> data() |> List.to_tuple()
  defp data(term) when is_map(term), do: term |> Map.to_list() |> data() |> Map.new()
  defp data(_term), do: nil
end
