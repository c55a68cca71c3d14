defmodule Callboard.JSON.Dump do
  @moduledoc false
  # Converts a value to a JSON tree, and rejects a value that would not read back unchanged.
  # The type :message also allows the values that a receiver can read by declaring their type.

  import Callboard.JSON.Scalar, only: [is_scalar: 1]
  import Callboard.ValueError, only: [raise_at: 2]
  alias Callboard.{JSON, JSON.Object, JSON.Scalar, Number, Struct}

  @calendar %{
    Date => :date,
    Time => :time,
    NaiveDateTime => :naive_datetime,
    Duration => :duration
  }

  @spec dump(Struct.type() | :message | tuple(), term(), list()) :: term()
  def dump(type, value, path) when type in [:any, :message], do: untyped(type, value, path)
  def dump({:optional, _type}, nil, _path), do: nil
  def dump({:optional, type}, value, path), do: dump(type, value, path)

  def dump(type, value, path) when is_scalar(type) do
    case Scalar.dump(type, value) do
      {:ok, json} -> json
      :error -> mismatch(type, value, path)
    end
  end

  # The guard fails for an improper list.
  def dump({:list, type}, list, path) when length(list) >= 0,
    do: Enum.with_index(list, &dump(type, &1, [&2 | path]))

  def dump({:set, type}, %MapSet{} = set, path), do: dump({:list, type}, Enum.sort(set), path)

  def dump({:map, keys, values}, map, path) when is_non_struct_map(map) do
    json = Map.new(map, &entry(keys, values, &1, path))
    if map_size(json) == map_size(map), do: json, else: raise_at(path, "has a key twice")
  end

  def dump({:ordered_map, keys, values}, pairs, path) when length(pairs) >= 0 do
    json = pairs |> Enum.map(&entry(keys, values, &1, path)) |> Object.ordered()
    size = map_size(Object.fields(json))
    if size == length(pairs), do: json, else: raise_at(path, "has a key twice")
  end

  def dump(module, %module{__unknown__: unknown} = struct, path) do
    with [extra | _] <- Map.keys(struct) -- Map.keys(module.__struct__()),
         do: raise_at(path, "has the key #{inspect(extra)}, which its struct does not declare")

    for {field, type, _default} <- module.__callboard_fields__(), into: unknown do
      name = Atom.to_string(field)
      {name, dump(type, Map.fetch!(struct, field), [name | path])}
    end
  end

  def dump(type, value, path), do: mismatch(type, value, path)

  @doc "Returns the JSON name of a map's key."
  @spec key(Struct.type() | :message, term(), list()) :: String.t()
  def key(:message, key, _path) when is_atom(key), do: Atom.to_string(key)
  def key(:message, key, _path) when is_integer(key), do: Integer.to_string(key)

  def key(:message, %module{} = key, path)
      when module == DateTime or is_map_key(@calendar, module),
      do: untyped(:message, key, path)

  def key(type, key, path) when type in [:any, :message], do: key(:string, key, path)

  def key(type, key, path) do
    case Scalar.dump(type, key) do
      {:ok, json} ->
        to_string(json)

      :error ->
        raise_at(path, "has the key #{inspect(key)}; keys must be #{Scalar.describe(type)}")
    end
  end

  defp entry(keys, values, {key, value}, path) do
    name = key(keys, key, path)
    {name, dump(values, value, [name | path])}
  end

  defp entry(_keys, _values, other, path),
    do: raise_at(path, "must be a list of {key, value} pairs, but contains #{describe(other)}")

  defp untyped(_type, value, _path) when is_number(value) or value in [nil, true, false],
    do: value

  defp untyped(_type, value, path) when is_binary(value), do: dump(:string, value, path)
  defp untyped(:message, value, _path) when is_atom(value), do: Atom.to_string(value)

  defp untyped(:message, [{key, _value} | _] = pairs, path) when is_atom(key) or is_binary(key),
    do: dump({:ordered_map, :message, :message}, pairs, path)

  defp untyped(type, value, path) when is_list(value), do: dump({:list, type}, value, path)

  defp untyped(type, map, path) when is_non_struct_map(map),
    do: dump({:map, type, type}, map, path)

  defp untyped(:message, %module{__unknown__: _} = struct, path), do: dump(module, struct, path)

  defp untyped(_type, %Number{} = number, path) do
    if Number.valid?(number.text), do: number, else: raise_at(path, "is not a JSON number")
  end

  defp untyped(:message, %MapSet{} = set, path), do: dump({:set, :message}, set, path)
  defp untyped(:message, %DateTime{} = time, _path), do: Scalar.timestamp(time)

  defp untyped(:message, %module{} = value, path) when is_map_key(@calendar, module),
    do: dump(@calendar[module], value, path)

  defp untyped(:message, %_module{} = struct, path) do
    with encoder when encoder != nil <- Elixir.JSON.Encoder.impl_for(struct),
         {:ok, json} <- JSON.parse(Elixir.JSON.encode!(struct)) do
      json
    else
      _no_encoder -> untyped(:any, struct, path)
    end
  rescue
    Protocol.UndefinedError -> raise_at(path, "contains a value that has no JSON.Encoder")
  end

  defp untyped(_type, value, path) do
    advice = "convert it, or declare its type with Callboard.Struct"
    raise_at(path, "is #{describe(value)}, which would not read back from JSON; #{advice}")
  end

  @spec mismatch(Struct.type(), term(), list()) :: no_return()
  defp mismatch(type, value, path),
    do: raise_at(path, "must be #{Scalar.describe(type)}, but is #{describe(value)}")

  # The message reaches the caller, so it does not show the state's data.
  defp describe(%DateTime{time_zone: zone}) when zone != "Etc/UTC",
    do: "a DateTime in another zone"

  defp describe(%module{}), do: "a #{inspect(module)} struct"
  defp describe(value) when is_atom(value), do: "the atom #{inspect(value)}"
  defp describe(value) when is_tuple(value), do: "a tuple"
  defp describe(value) when is_integer(value), do: "an integer"
  defp describe(value) when is_float(value), do: "a float"
  defp describe(value) when is_map(value), do: "a map"
  defp describe(value) when length(value) >= 0, do: "a list"

  defp describe(value) when is_binary(value),
    do: if(String.valid?(value), do: "a string", else: "a binary that is not UTF-8")

  defp describe(_value), do: "a term such as a PID, a function or an improper list"
end
