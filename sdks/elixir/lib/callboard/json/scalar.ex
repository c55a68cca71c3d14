defmodule Callboard.JSON.Scalar do
  @moduledoc false
  # The JSON forms of the types that contain no other values.

  alias Callboard.Number

  @types ~w(boolean integer float string decimal bytes datetime date time duration)a
  @calendar %{date: Date, time: Time, duration: Duration}

  defguard is_scalar(type) when type in @types or (is_tuple(type) and elem(type, 0) == :enum)

  @spec load(Callboard.Struct.type(), term()) :: {:ok, term()} | :error
  def load(:boolean, json) when is_boolean(json), do: {:ok, json}
  def load(:integer, json) when is_integer(json), do: {:ok, json}
  def load(:string, json) when is_binary(json), do: ok_if(String.valid?(json), json)
  def load(:bytes, json) when is_binary(json), do: Base.decode64(json)
  def load(:float, json) when is_float(json), do: {:ok, json}
  def load(:float, json) when is_integer(json), do: load(:float, %Number{text: "#{json}"})
  def load(:float, %Number{} = json), do: Number.to_float(json)
  def load(:decimal, %Number{text: text}), do: {:ok, text}
  def load(:decimal, json) when is_number(json), do: {:ok, to_string(json)}
  def load(:decimal, json), do: ok_if(Number.valid?(json), json)

  def load({:enum, atoms}, json) do
    Enum.find_value(atoms, :error, &(Atom.to_string(&1) == json and {:ok, &1}))
  end

  # The clocks of other languages are finer than DateTime, so this truncates to microseconds.
  def load(:datetime, json) when is_binary(json) do
    case DateTime.from_iso8601(json) do
      {:ok, time, _offset} -> {:ok, time}
      {:error, _reason} -> :error
    end
  end

  def load(type, json) when is_map_key(@calendar, type) and is_binary(json) do
    parsed = @calendar[type].from_iso8601(json)
    # Elixir would drop nanoseconds, and the offset of a time of day.
    lossy? = json =~ ~r/[.,]\d{6}0*[1-9]/ or (type == :time and json =~ ~r/[Z+-]/)
    ok_if(elem(parsed, 0) == :ok and not lossy?, elem(parsed, 1))
  end

  def load(_type, _json), do: :error

  @doc "Returns the JSON form of a value, if it reads back as an equal value."
  @spec dump(Callboard.Struct.type(), term()) :: {:ok, term()} | :error
  def dump(type, value) do
    json = form(type, value)
    ok_if(load(type, json) == {:ok, value}, json)
  end

  @spec describe(Callboard.Struct.type()) :: String.t()
  def describe(:datetime),
    do: "an ISO 8601 timestamp with an offset (in JSON) or a UTC DateTime (in Elixir)"

  def describe(:decimal), do: ~s(a decimal string such as "1.50")
  def describe(:float), do: "a number that a float can hold without losing digits"
  def describe(type), do: "of the type #{inspect(type)}"

  defp form(:bytes, value) when is_binary(value), do: Base.encode64(value)
  defp form({:enum, _atoms}, value) when is_atom(value), do: Atom.to_string(value)

  # Elixir signs each unit, as in PT-1H, but C# reads only a leading sign.
  defp form(_type, %Duration{} = value) do
    text = Duration.to_iso8601(value)
    negated = Duration.to_iso8601(Duration.negate(value))
    if text =~ "-" and not (negated =~ "-"), do: "-" <> negated, else: text
  end

  defp form(_type, %module{} = value) when module in [DateTime, Date, Time],
    do: module.to_iso8601(value)

  defp form(_type, value), do: value

  defp ok_if(true, value), do: {:ok, value}
  defp ok_if(false, _value), do: :error
end
