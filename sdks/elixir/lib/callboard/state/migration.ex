defmodule Callboard.State.Migration do
  @moduledoc false
  # Runs migrate/2. That callback works on plain maps, so the order of their keys is restored.

  alias Callboard.{Definition, JSON, JSON.Object}

  @spec run!(json :: term(), Definition.t(), non_neg_integer()) :: term()
  def run!(json, %{version: version}, version), do: json

  def run!(_json, type, stored) when stored > type.version,
    do: raise("it has version #{stored}, but this host has version #{type.version}")

  def run!(json, type, stored) do
    function_exported?(type.module, :migrate, 2) or
      raise "it has version #{stored}, and #{inspect(type.module)} has no migrate/2"

    case type.module.migrate(stored, plain(json)) do
      {:ok, migrated} -> reorder(JSON.dump!(migrated, "state"), json, index(json, %{}))
      _other -> raise "migrate/2 did not return {:ok, state} for version #{stored}"
    end
  end

  # A renamed or moved object is recognized by its content, or else by its keys.
  defp index(json, objects) when is_non_struct_map(json) do
    objects = objects |> Map.put_new(plain(json), json) |> Map.put_new(keys(json), json)
    json |> Object.fields() |> Map.values() |> index(objects)
  end

  defp index(json, objects) when is_list(json), do: Enum.reduce(json, objects, &index/2)
  defp index(_scalar, objects), do: objects

  defp reorder(json, previous, objects) when is_non_struct_map(json) do
    model = model(json, if(is_non_struct_map(previous), do: previous), objects)

    pairs =
      for {name, value} <- Object.pairs(json), do: {name, reorder(value, model[name], objects)}

    if Object.ordered?(json), do: Object.ordered(pairs), else: Object.like(pairs, model)
  end

  defp reorder(json, previous, objects) when is_list(json) do
    previous = Stream.concat(if(is_list(previous), do: previous, else: []), Stream.cycle([nil]))
    Enum.zip_with(json, previous, &reorder(&1, &2, objects))
  end

  defp reorder(scalar, _previous, _objects), do: scalar

  defp model(json, previous, objects) do
    if plain(previous) == json,
      do: previous,
      else: objects[json] || previous || objects[keys(json)] || %{}
  end

  defp keys(object), do: object |> Object.fields() |> Map.keys() |> Enum.sort()
  defp plain(json), do: JSON.load!(json, "state")
end
