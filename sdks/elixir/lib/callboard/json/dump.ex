defmodule Callboard.JSON.Dump do
  @moduledoc false
  # Converts a value to a JSON tree, and rejects a value that would not read back unchanged.
  # The type :message is :any plus atom keys and typed structs: a receiver decodes by its own type.

  import Callboard.JSON.Scalar, only: [is_scalar: 1]
  import Callboard.ValueError, only: [raise_at: 2]
  alias Callboard.{JSON.Scalar, Number, Struct}

  @spec dump(Struct.type(), term(), list()) :: term()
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
    json =
      Map.new(map, fn {key, value} ->
        name = key(keys, key, path)
        {name, dump(values, value, [name | path])}
      end)

    if map_size(json) == map_size(map), do: json, else: raise_at(path, "has a key twice")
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

  defp untyped(_type, value, _path) when is_number(value) or value in [nil, true, false],
    do: value

  defp untyped(_type, value, path) when is_binary(value), do: dump(:string, value, path)
  defp untyped(type, value, path) when is_list(value), do: dump({:list, type}, value, path)

  defp untyped(type, map, path) when is_non_struct_map(map),
    do: dump({:map, type, type}, map, path)

  defp untyped(:message, %module{__unknown__: _} = struct, path), do: dump(module, struct, path)

  defp untyped(_type, %Number{} = number, path) do
    if Number.valid?(number.text), do: number, else: raise_at(path, "is not a JSON number")
  end

  defp untyped(_type, value, path) do
    advice = "convert it, or declare its type with Callboard.Struct"
    raise_at(path, "is #{describe(value)}, which would not read back from JSON; #{advice}")
  end

  defp key(:message, key, _path) when is_atom(key), do: Atom.to_string(key)
  defp key(type, key, path) when type in [:any, :message], do: key(:string, key, path)

  defp key(type, key, path) do
    case Scalar.dump(type, key) do
      {:ok, json} ->
        to_string(json)

      :error ->
        raise_at(path, "has the key #{inspect(key)}; keys must be #{Scalar.describe(type)}")
    end
  end

  @spec mismatch(Struct.type(), term(), list()) :: no_return()
  defp mismatch(type, value, path),
    do: raise_at(path, "must be #{Scalar.describe(type)}, but is #{describe(value)}")

  # The message reaches the caller, so it does not show the state's data.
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
