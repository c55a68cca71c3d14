defmodule Callboard.Workflow.Arguments do
  @moduledoc false
  # The digest of a step's arguments. Journals depend on it, so it must not change with the version
  # of OTP, as the external term format and the order of maps do.

  alias Callboard.JSON

  @spec digest!([term()]) :: String.t()
  def digest!(arguments), do: Base.encode16(:crypto.hash(:sha256, JSON.encode(tree(arguments))))

  defp tree(term) when is_number(term) or is_atom(term), do: term
  defp tree(term) when is_binary(term), do: %{binary: Base.encode64(term)}
  defp tree(term) when is_list(term), do: Enum.map(term, &tree/1)
  defp tree(term) when is_tuple(term), do: %{tuple: tree(Tuple.to_list(term))}
  defp tree(%MapSet{} = set), do: %{set: Enum.sort(tree(MapSet.to_list(set)))}

  defp tree(term) when is_map(term),
    do: %{map: term |> Map.delete(:__struct__) |> Map.to_list() |> tree() |> Enum.sort()}

  defp tree(term) do
    raise ArgumentError,
          "the :args of a step contain #{inspect(term)}, which differs in a replay; " <>
            "let the step's function capture it instead"
  end
end
