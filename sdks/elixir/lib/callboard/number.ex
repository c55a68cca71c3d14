defmodule Callboard.Number do
  @moduledoc """
  A JSON number that a float cannot hold, such as `12345678901234567890.125`.
  It is written back with all its digits.
  """

  @enforce_keys [:text]
  defstruct [:text]

  @type t :: %__MODULE__{text: String.t()}

  @doc false
  @spec valid?(term()) :: boolean()
  def valid?(text), do: is_binary(text) and text =~ ~r/\A-?(0|[1-9]\d*)(\.\d+)?([eE][+-]?\d+)?\z/

  @doc "Converts the number to a float, if that float is written as the same value."
  @spec to_float(t()) :: {:ok, float()} | :error
  def to_float(%__MODULE__{text: text}) do
    with {float, ""} <- Float.parse(text),
         written = Float.to_string(float),
         true <- written == text or digits(written) == digits(text) do
      {:ok, float}
    else
      _inexact -> :error
    end
  rescue
    # Float.parse/1 raises for some numbers beyond the range of a float.
    ArgumentError -> :error
  end

  # The nearest float has the number's magnitude, so only the significant digits can differ.
  defp digits(text) do
    [mantissa | _exponent] = String.split(text, ["e", "E"])
    mantissa |> String.replace(["-", "."], "") |> String.trim("0")
  end
end
