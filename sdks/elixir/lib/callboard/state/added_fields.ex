defmodule Callboard.State.AddedFields do
  @moduledoc false
  # Gives a stored state the fields that were added since, if only the initial state declares
  # their values. A plain map gets them only with `:fill_missing`, because a turn may have deleted
  # the key.

  import Callboard.ValueError, only: [raise_at: 2]
  alias Callboard.{JSON, JSON.Object}

  @spec fill(json :: term(), initial :: term()) :: term()
  def fill(json, %module{__unknown__: _} = initial) when is_non_struct_map(json) do
    Enum.reduce(module.__callboard_fields__(), json, fn {field, type, default}, json ->
      {name, value} = {Atom.to_string(field), Map.fetch!(initial, field)}

      cond do
        is_map_key(json, name) -> Map.update!(json, name, &fill(&1, value))
        default == nil and applies?(type, value) -> Map.put(json, name, dump(value, type))
        true -> json
      end
    end)
  end

  def fill(json, _initial), do: json

  @doc "Adds the top-level keys of a plain map."
  @spec fill_keys(json :: term(), initial :: map()) :: term()
  def fill_keys(json, initial) when is_non_struct_map(json) do
    case Enum.reject(initial, fn {name, _value} -> is_map_key(json, name) end) do
      [] -> json
      added -> Object.new(Object.pairs(json) ++ Object.pairs(dump(Map.new(added), :any)))
    end
  end

  def fill_keys(json, _initial), do: json

  @doc "Raises if a turn has deleted a key that `fill_keys/2` would bring back."
  @spec require_keys!(state :: term(), initial :: map()) :: :ok
  def require_keys!(state, initial) do
    for {name, _value} <- initial, is_map(state) and not is_map_key(state, name) do
      raise_at([name, "state"], "is missing, and :fill_missing would restore it; set it to nil")
    end

    :ok
  end

  # Other SDKs omit a nil, so a field that allows nil receives only an empty collection.
  defp applies?({:optional, _type}, value), do: value in [[], %{}, MapSet.new()]
  defp applies?(:any, value), do: value in [[], %{}]
  defp applies?(_type, _value), do: true

  defp dump(value, type), do: JSON.dump!(value, "state", type)
end
