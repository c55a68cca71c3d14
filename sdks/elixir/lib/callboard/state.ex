defmodule Callboard.State do
  @moduledoc false
  # Reads and migrates the state of a turn, and decides whether to write it.

  alias Callboard.{Definition, JSON}

  @spec read!(Definition.t(), map(), :keep | :reject) :: term()
  def read!(type, %{"state" => json} = turn, unknown) do
    json
    |> migrate(type, turn["state_version"] || 0)
    |> JSON.load!("state", type.state_type, unknown)
  end

  # The option is evaluated again, because it may contain the time or a random id.
  def read!(type, _turn, _unknown), do: type.module.__callboard_actor__()[:state]

  @doc "Returns the fields of the result that store `new`."
  @spec write!(Definition.t(), map(), term(), term()) :: map()
  def write!(%{pooled?: true}, _turn, same, same), do: %{}
  def write!(%{pooled?: true}, _turn, _old, _new), do: raise("a pool cannot change its state")
  def write!(_type, %{"state" => _stored}, same, same), do: %{}

  def write!(type, _turn, old, new) do
    json = JSON.dump!(keep_unknown(old, new), "state", type.state_type)
    %{state: json, state_version: type.version}
  end

  @doc "Returns the path of a field in which two different states differ."
  @spec changed_path(term(), term()) :: String.t()
  def changed_path(%{} = old, %{} = new) do
    key = Enum.find(Map.keys(old) ++ Map.keys(new), &(Map.fetch(old, &1) !== Map.fetch(new, &1)))
    if is_atom(key) or is_binary(key), do: "state.#{key}", else: "state"
  end

  def changed_path(_old, _new), do: "state"

  # An action may build its state from scratch instead of updating it.
  defp keep_unknown(%module{__unknown__: unknown}, %module{} = new),
    do: %{new | __unknown__: unknown}

  defp keep_unknown(_old, new), do: new

  defp migrate(json, %{version: version}, version), do: json

  defp migrate(_json, type, stored) when stored > type.version,
    do: raise("it has version #{stored}, but this host has version #{type.version}")

  defp migrate(json, type, stored) do
    function_exported?(type.module, :migrate, 2) or
      raise "it has version #{stored}, and #{inspect(type.module)} has no migrate/2"

    case type.module.migrate(stored, JSON.load!(json, "state")) do
      {:ok, migrated} -> JSON.dump!(migrated, "state")
      _other -> raise "migrate/2 did not return {:ok, state} for version #{stored}"
    end
  end
end
