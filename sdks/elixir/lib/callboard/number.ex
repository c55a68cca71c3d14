defmodule Callboard.Number do
  @moduledoc """
  A JSON number that a float cannot hold, such as `12345678901234567890.125`.
  It is written back with all its digits.
  """

  @float_digits 17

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

  # Some languages write more digits than identify a float, such as 4.9E-324 for 5.0e-324.
  @doc false
  @spec to_nearest_float(t()) :: {:ok, float()} | :error
  def to_nearest_float(%__MODULE__{text: text} = number) do
    with :error <- to_float(number),
         digits when byte_size(digits) in 1..@float_digits <- digits(text),
         {float, ""} <- Float.parse(text),
         ^digits <- digits(:erlang.float_to_binary(float, scientific: byte_size(digits) - 1)) do
      {:ok, float}
    else
      {:ok, float} -> {:ok, float}
      _inexact -> :error
    end
  rescue
    ArgumentError -> :error
  end

  # The nearest float has the number's magnitude, so only the significant digits can differ.
  defp digits(text) do
    [mantissa | _exponent] = String.split(text, ["e", "E"])
    mantissa |> String.replace(["-", "."], "") |> String.trim("0")
  end
end
