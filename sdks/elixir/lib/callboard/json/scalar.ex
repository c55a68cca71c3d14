defmodule Callboard.JSON.Scalar do
  @moduledoc false
  # The JSON forms of the types that contain no other values.

  alias Callboard.Number

  @types ~w(boolean integer float string decimal bytes datetime naive_datetime date time duration)a
  @calendar %{naive_datetime: NaiveDateTime, date: Date, time: Time, duration: Duration}

  defguard is_scalar(type) when type in @types or (is_tuple(type) and elem(type, 0) == :enum)

  @spec load(Callboard.Struct.type(), term()) :: {:ok, term()} | :error
  def load(:boolean, json) when is_boolean(json), do: {:ok, json}
  def load(:integer, json) when is_integer(json), do: {:ok, json}
  def load(:string, json) when is_binary(json), do: ok_if(String.valid?(json), json)
  def load(:bytes, json) when is_binary(json), do: Base.decode64(json)
  def load(:float, json) when is_float(json), do: {:ok, json}
  def load(:float, json) when is_integer(json), do: load(:float, %Number{text: "#{json}"})
  def load(:float, %Number{} = json), do: Number.to_nearest_float(json)
  def load(:decimal, %Number{text: text}), do: {:ok, text}
  def load(:decimal, json) when is_number(json), do: {:ok, to_string(json)}
  def load(:decimal, json), do: ok_if(Number.valid?(json), json)

  def load({:enum, atoms}, json) do
    Enum.find_value(atoms, :error, &(Atom.to_string(&1) == json and {:ok, &1}))
  end

  # The clocks of other languages are finer than DateTime, so this truncates to microseconds.
  def load(:datetime, json) when is_binary(json) do
    with {:error, _reason} <- DateTime.from_iso8601(json),
         {:error, _reason} <- DateTime.from_iso8601(plain_timestamp(json)) do
      :error
    else
      {:ok, time, _offset} -> {:ok, time}
    end
  end

  def load(type, json) when is_map_key(@calendar, type) and is_binary(json) do
    parsed = @calendar[type].from_iso8601(json)
    # Elixir would drop nanoseconds, and the offset of a time without a zone.
    offset? = type in [:time, :naive_datetime] and json =~ ~r/:.*[Z+-]/
    lossy? = offset? or json =~ ~r/[.,]\d{6}0*[1-9]/
    ok_if(elem(parsed, 0) == :ok and not lossy?, elem(parsed, 1))
  end

  def load(_type, _json), do: :error

  @doc "Returns the JSON form of a value, if it reads back as an equal value."
  @spec dump(Callboard.Struct.type(), term()) :: {:ok, term()} | :error
  def dump(type, value) do
    value = normalize(value)
    json = form(type, value)
    ok_if(load(type, json) == {:ok, value}, json)
  end

  @doc "Returns the JSON form of a time in any zone."
  @spec timestamp(DateTime.t()) :: String.t()
  def timestamp(time), do: DateTime.to_iso8601(normalize(time))

  @spec describe(Callboard.Struct.type()) :: String.t()
  def describe(:datetime),
    do: "an ISO 8601 timestamp with an offset (in JSON) or a UTC DateTime (in Elixir)"

  def describe(:decimal), do: ~s(a decimal string such as "1.50")
  def describe(:float), do: "a number that a float can hold without losing digits"
  def describe(type), do: "of the type #{inspect(type)}"

  # Java may append the name of the time zone, and RFC 3339 allows lower case and -00:00.
  defp plain_timestamp(text) do
    text = text |> String.replace(~r/\[[^\]]*\]\z/, "") |> String.upcase()
    String.replace_suffix(text, "-00:00", "Z")
  end

  # The text has one number for the seconds and their fraction, and no fraction of zero.
  defp normalize(%Duration{second: seconds, microsecond: {fraction, digits}} = duration) do
    total = seconds * 1_000_000 + fraction
    fraction = rem(total, 1_000_000)
    microsecond = if fraction == 0, do: {0, 0}, else: all_digits({fraction, digits})
    %{duration | second: div(total, 1_000_000), microsecond: microsecond}
  end

  defp normalize(%module{} = time) when module in [DateTime, NaiveDateTime, Time],
    do: %{time | microsecond: all_digits(time.microsecond)}

  defp normalize(value), do: value

  # A precision that is too low would hide a part of the value.
  defp all_digits({fraction, digits}),
    do: {fraction, if(rem(fraction, 10 ** (6 - digits)) == 0, do: digits, else: 6)}

  defp form(:bytes, value) when is_binary(value), do: Base.encode64(value)
  defp form({:enum, _atoms}, value) when is_atom(value), do: Atom.to_string(value)

  # Elixir signs each unit, as in PT-1H, but a leading sign is the more common form.
  defp form(_type, %Duration{} = value) do
    text = Duration.to_iso8601(value)
    negated = Duration.to_iso8601(Duration.negate(value))
    if text =~ "-" and not (negated =~ "-"), do: "-" <> negated, else: text
  end

  defp form(_type, %module{} = value) when module in [DateTime, NaiveDateTime, Date, Time],
    do: module.to_iso8601(value)

  defp form(_type, value), do: value

  defp ok_if(true, value), do: {:ok, value}
  defp ok_if(false, _value), do: :error
end
