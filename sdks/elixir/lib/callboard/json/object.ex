defmodule Callboard.JSON.Object do
  @moduledoc false
  # An object in a JSON tree is a map. If its order is not that of a small map, which sorts its
  # keys, the map also lists the keys under an atom, which no JSON name can collide with.

  @order :__order__
  @sorted_map_size 32

  @type pair :: {String.t(), term()}

  @doc "The last of two equal keys wins, as in the node."
  @spec new([pair()]) :: map()
  def new(pairs) do
    if length(pairs) <= @sorted_map_size and sorted?(pairs),
      do: Map.new(pairs),
      else: ordered(pairs)
  end

  @doc "Like `new/1`, but `ordered?/1` is true even if the keys are sorted."
  @spec ordered([pair()]) :: map()
  def ordered(pairs) do
    {map, keys} = {Map.new(pairs), Enum.map(pairs, &elem(&1, 0))}
    Map.put(map, @order, if(map_size(map) == length(keys), do: keys, else: Enum.uniq(keys)))
  end

  @spec ordered?(map()) :: boolean()
  def ordered?(object), do: is_map_key(object, @order)

  @spec pairs(map()) :: [pair()]
  def pairs(%{@order => keys} = object), do: Enum.map(keys, &{&1, Map.fetch!(object, &1)})
  def pairs(object), do: Enum.sort(object)

  @spec fields(map()) :: %{optional(String.t()) => term()}
  def fields(object), do: Map.delete(object, @order)

  @doc "Builds an object in the order of `model`. The keys that `model` lacks come last."
  @spec like([pair()], map()) :: map()
  def like(pairs, model) do
    positions = model |> pairs() |> Enum.with_index(&{elem(&1, 0), &2}) |> Map.new()
    pairs |> Enum.sort_by(&Map.get(positions, elem(&1, 0), map_size(positions))) |> new()
  end

  defp sorted?([{a, _} | [{b, _} | _] = rest]), do: a <= b and sorted?(rest)
  defp sorted?(_short), do: true
end
