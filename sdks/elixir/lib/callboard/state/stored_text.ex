defmodule Callboard.State.StoredText do
  @moduledoc false
  # Reading a state drops the offset and the nanoseconds of a timestamp, and the order of a plain
  # map. This module puts them back where a turn has not changed the value.

  alias Callboard.JSON.{Dump, Load, Object, Scalar}
  alias Callboard.Struct

  @type version :: {json :: term(), value :: term()}

  @doc "Returns the JSON of the new version, with the details of the stored one."
  @spec restore(Struct.type(), version(), version()) :: term()
  def restore(type, {stored, _old} = origin, {json, _new} = current) do
    case details(stored, []) do
      [] -> json
      details -> walk(type, origin, current, truncated(details))
    end
  end

  # Most states were written by this SDK and have no such details, so a cheap scan comes first.
  defp details(<<_::binary-4, ?-, _::binary-5, t, _::binary-8, rest::binary>> = text, found)
       when t in ~c"Tt " do
    if byte_size(rest) <= 8 and String.ends_with?(rest, "Z"), do: found, else: [text | found]
  end

  defp details(json, found) when is_non_struct_map(json) do
    found = if Object.ordered?(json), do: [:order | found], else: found

    Enum.reduce(Object.fields(json), found, fn {key, value}, found ->
      details(value, details(key, found))
    end)
  end

  defp details(json, found) when is_list(json), do: Enum.reduce(json, found, &details/2)
  defp details(_scalar, found), do: found

  # A timestamp also keeps its excess digits when a turn moves or copies it.
  defp truncated(details) do
    for <<_::binary-19, ?., _::binary-6, digit, _::binary>> = text <- details,
        digit in ?0..?9,
        {:ok, time} <- [Scalar.load(:datetime, text)],
        into: %{},
        do: {time, text}
  end

  defp walk(_type, _origin, {json, nil}, _times), do: json
  defp walk(_type, {json, _old}, {json, _new}, _times), do: json
  defp walk(_type, nil, {json, _new}, times) when times == %{}, do: json
  defp walk(type, {nil, _old}, current, times), do: walk(type, nil, current, times)
  defp walk({:optional, type}, origin, current, times), do: walk(type, origin, current, times)

  defp walk(type, {stored, same}, {_json, same}, _times) when type in [:any, :datetime],
    do: stored

  defp walk(:datetime, _origin, {json, new}, times), do: Map.get(times, new, json)

  defp walk(:any, {_, old} = origin, {_, new} = current, times)
       when is_list(old) and is_list(new),
       do: walk({:list, :any}, origin, current, times)

  defp walk(:any, {_, old} = origin, {_, new} = current, times)
       when is_non_struct_map(old) and is_non_struct_map(new),
       do: walk({:map, :string, :any}, origin, current, times)

  defp walk({:list, type}, origin, {json, new}, times) do
    {stored, old} = origin || {[], []}
    origins = align(Enum.zip(stored, old), new)
    Enum.zip_with(origins, Enum.zip(json, new), &walk(type, &1, &2, times))
  end

  defp walk({:set, type}, origin, {json, new}, times) do
    {stored, _old} = origin || {[], nil}
    old = Load.load({:list, type}, stored, ["state"], :keep)
    walk({:list, type}, {stored, old}, {json, Enum.sort(new)}, times)
  end

  defp walk({kind, keys, values}, origin, {json, new}, times) when kind in [:map, :ordered_map] do
    {stored, old} = if match?({%{}, _old}, origin), do: origin, else: {%{}, %{}}
    names = Map.new(Object.fields(stored), fn {name, _} -> {Load.key(keys, name, []), name} end)
    old = Map.new(old)

    pairs =
      for {key, value} <- new do
        name = Dump.key(keys, key, [])
        origin = names[key] && {stored[names[key]], old[key]}
        {names[key] || name, walk(values, origin, {json[name], value}, times)}
      end

    if kind == :map, do: Object.like(pairs, stored), else: Object.new(pairs)
  end

  defp walk(module, origin, {json, %module{__unknown__: _} = new}, times) do
    for {field, type, _default} <- module.__callboard_fields__(), into: json do
      name = Atom.to_string(field)
      origin = with {stored, old} <- origin, do: {stored[name], Map.fetch!(old, field)}
      {name, walk(type, origin, {json[name], Map.fetch!(new, field)}, times)}
    end
  end

  defp walk(_type, _origin, {json, _new}, _times), do: json

  # Pairs each element with an equal old one, and the other elements in order. A wrong pair
  # does no harm, because only the parts that are equal are restored.
  defp align(origins, new) do
    indexed = Enum.with_index(origins)
    by_value = Enum.group_by(indexed, fn {{_json, value}, _index} -> value end)
    {matches, left} = Enum.map_reduce(new, by_value, &take/2)
    left = left |> Map.values() |> Enum.concat() |> List.keysort(1)
    {matches, _unused} = Enum.map_reduce(matches, left, &fall_back/2)
    Enum.map(matches, &(&1 && elem(&1, 0)))
  end

  defp take(value, by_value) do
    case by_value do
      %{^value => [match | rest]} -> {match, %{by_value | value => rest}}
      _none -> {nil, by_value}
    end
  end

  defp fall_back(nil, [next | rest]), do: {next, rest}
  defp fall_back(match, left), do: {match, left}
end
