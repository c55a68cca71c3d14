defmodule Callboard.State.AddedFields do
  @moduledoc false
  # Gives a stored state the fields that were added since, if only the initial state declares
  # their values. A plain map gets none, because a turn may have deleted the key.

  alias Callboard.JSON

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

  # Other SDKs omit a nil, so a field that allows nil receives only an empty collection.
  defp applies?({:optional, _type}, value), do: value in [[], %{}, MapSet.new()]
  defp applies?(:any, value), do: value in [[], %{}]
  defp applies?(_type, _value), do: true

  defp dump(value, type), do: JSON.dump!(value, "state", type)
end
