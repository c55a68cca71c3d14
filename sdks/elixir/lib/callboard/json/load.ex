defmodule Callboard.JSON.Load do
  @moduledoc false
  # Converts a JSON tree to a value of a declared type. It never creates an atom.

  import Callboard.JSON.Scalar, only: [is_scalar: 1]
  import Callboard.ValueError, only: [raise_at: 2]
  alias Callboard.{JSON.Object, JSON.Scalar, Number, State.HiddenFields, Struct}

  @spec load(Callboard.JSON.type(), term(), list(), Callboard.JSON.unknown()) :: term()
  def load(:any, json, _path, _unknown), do: untyped(json)
  def load({:optional, _type}, nil, _path, _unknown), do: nil
  def load({:optional, type}, json, path, unknown), do: load(type, json, path, unknown)
  def load(_type, nil, path, _unknown), do: raise_at(path, "is required")

  def load(type, json, path, _unknown) when is_scalar(type) do
    case Scalar.load(type, json) do
      {:ok, value} -> value
      :error -> raise_at(path, "must be #{Scalar.describe(type)}")
    end
  end

  def load({:list, type}, json, path, unknown) when is_list(json),
    do: Enum.with_index(json, &load(type, &1, [&2 | path], unknown))

  def load({:set, type}, json, path, unknown),
    do: MapSet.new(load({:list, type}, json, path, unknown))

  def load({:map, keys, values}, json, path, unknown) when is_non_struct_map(json) do
    fields = Object.fields(json)
    map = Map.new(fields, &entry(keys, values, &1, path, unknown))
    if map_size(map) == map_size(fields), do: map, else: raise_at(path, "has a key twice")
  end

  # A sender without a declared type cannot tell an empty list of pairs from an empty list.
  def load({:ordered_map, _keys, _values}, [], _path, _unknown), do: []

  def load({:ordered_map, keys, values}, json, path, unknown) when is_non_struct_map(json) do
    pairs = Enum.map(Object.pairs(json), &entry(keys, values, &1, path, unknown))

    if map_size(Map.new(pairs)) == length(pairs),
      do: pairs,
      else: raise_at(path, "has a key twice")
  end

  def load({:row, type}, json, path, unknown) do
    fields = [
      key: :string,
      state: {:optional, type},
      state_version: :any,
      tags: {:map, :string, :string}
    ]

    Map.update!(load({:object, fields}, json, path, unknown), :state_version, &(&1 || 0))
  end

  def load({:change, type}, json, path, unknown) do
    origin = [source: {:object, type: :string, key: :string}, revision: :integer, action: :string]
    states = [before: {:optional, type}, after: {:optional, type}]
    load({:object, origin ++ states}, json, path, unknown)
  end

  def load({:object, fields}, json, path, unknown) do
    is_non_struct_map(json) or raise_at(path, "must be an object")

    Map.new(fields, fn {field, type} ->
      name = Callboard.JSON.camel_case(field)
      {field, load(type, json[name], [name | path], unknown)}
    end)
  end

  def load(module, json, path, unknown) do
    cond do
      match?({:list, _type}, module) -> raise_at(path, "must be an array")
      not is_non_struct_map(json) -> raise_at(path, "must be an object (#{inspect(module)})")
      Struct.typed?(module) -> load_struct(module, Object.fields(json), path, unknown)
      true -> raise_at(path, "has the unknown type #{inspect(module)}")
    end
  end

  @doc "Converts a JSON name to a map's key."
  @spec key(Struct.type(), String.t(), list()) :: term()
  def key(type, name, path), do: load(type, key_json(type, name), path, :keep)

  defp entry(keys, values, {name, value}, path, unknown),
    do: {key(keys, name, [name | path]), load(values, value, [name | path], unknown)}

  defp load_struct(module, json, path, unknown) do
    {fields, rest} =
      Enum.map_reduce(module.__callboard_fields__(), json, fn {field, type, default}, json ->
        name = Atom.to_string(field)

        if default != nil and not is_map_key(json, name),
          do: {{field, default}, json},
          else: {{field, load(type, json[name], [name | path], unknown)}, Map.delete(json, name)}
      end)

    if unknown == :reject and rest != %{},
      do: raise_at([hd(Map.keys(rest)) | path], "is not a field of #{inspect(module)}")

    # Actions seldom compare the whole state, so only a nested struct is worth a warning.
    if unknown == :warn and rest != %{} and tl(path) != [], do: HiddenFields.warn_visible(module)
    struct!(module, if(unknown == :drop, do: fields, else: [{:__unknown__, rest} | fields]))
  end

  defp key_json(type, name) when type in [:integer, :float, :boolean] do
    case Callboard.JSON.parse(name) do
      {:ok, json} -> json
      :error -> name
    end
  end

  defp key_json(_type, name), do: name

  defp untyped(%Number{} = number) do
    case Number.to_float(number) do
      {:ok, float} -> float
      :error -> number
    end
  end

  defp untyped(json) when is_list(json), do: Enum.map(json, &untyped/1)

  defp untyped(json) when is_map(json),
    do: Map.new(Object.fields(json), fn {k, v} -> {k, untyped(v)} end)

  defp untyped(json), do: json
end
