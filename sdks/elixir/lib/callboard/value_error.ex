defmodule Callboard.ValueError do
  @moduledoc "A value cannot be written as JSON without loss, or does not have its declared type."

  defexception [:message]

  @doc false
  @spec raise_at([String.t() | integer()], String.t()) :: no_return()
  def raise_at(reversed_path, problem) do
    [root | path] = Enum.reverse(reversed_path)
    steps = Enum.map(path, &if(is_integer(&1), do: "[#{&1}]", else: ".#{&1}"))
    raise __MODULE__, "#{root}#{steps} #{problem}"
  end
end
