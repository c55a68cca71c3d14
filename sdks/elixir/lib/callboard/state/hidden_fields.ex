defmodule Callboard.State.HiddenFields do
  @moduledoc false
  # Takes the unknown fields out of a state's structs for one turn, so that a stored struct equals
  # a new one. Each such struct gets its own empty map in `:__unknown__`. Empty maps are equal, but
  # `:erts_debug.same/2` distinguishes their addresses, and `%{struct | ...}` keeps the address.
  # The fields therefore return to the struct that had them, without a guess by content. A copy in
  # another process has a new address, and gets none.

  require Logger

  @opaque t :: {none :: map(), entries :: tuple()}

  @doc "Raises if this runtime shares its empty maps, which would mix up the fields."
  @spec check_runtime!() :: :ok
  def check_runtime! do
    if :erts_debug.same(marker(), marker()),
      do: raise(ArgumentError, "this Erlang runtime does not support unknown_fields: :hidden"),
      else: :ok
  end

  @spec hide(term()) :: {term(), t() | nil}
  def hide(state) do
    none = marker()

    case walk(state, [], &hide(&1, &2, none)) do
      {_same, []} -> {state, nil}
      {hidden, entries} -> {hidden, {none, entries |> Enum.reverse() |> List.to_tuple()}}
    end
  end

  @spec reveal(term(), t() | nil) :: term()
  def reveal(state, nil), do: state
  def reveal(state, hidden), do: state |> walk(0, &reveal(&1, &2, hidden)) |> elem(0)

  @doc "Logs once for each module that its structs have fields that make them unequal."
  @spec warn_visible(module()) :: :ok
  def warn_visible(module) do
    if :persistent_term.get({__MODULE__, module}, true) do
      :persistent_term.put({__MODULE__, module}, false)

      Logger.warning(
        "a stored #{inspect(module)} has fields that the struct does not declare, so it does " <>
          "not equal a new one; set the actor's option unknown_fields: :hidden"
      )
    end

    :ok
  end

  defp hide(%{__unknown__: fields} = struct, entries, none) when fields == %{},
    do: {%{struct | __unknown__: none}, entries}

  defp hide(%{__unknown__: fields} = struct, entries, _none) do
    marker = marker()
    {%{struct | __unknown__: marker}, [{marker, fields} | entries]}
  end

  defp reveal(%{__unknown__: marker} = struct, last, {none, entries}) do
    case not :erts_debug.same(marker, none) and find(entries, marker, last, last + 1) do
      false -> {struct, last}
      index -> {%{struct | __unknown__: elem(elem(entries, index), 1)}, index}
    end
  end

  # An address cannot be hashed. Most turns keep the order, so the search starts at the last match.
  defp find(entries, _marker, down, up) when down < 0 and up >= tuple_size(entries), do: false

  defp find(entries, marker, down, up) do
    cond do
      up < tuple_size(entries) and :erts_debug.same(marker, elem(elem(entries, up), 0)) -> up
      down >= 0 and :erts_debug.same(marker, elem(elem(entries, down), 0)) -> down
      true -> find(entries, marker, down - 1, up + 1)
    end
  end

  # The literal `%{}` is a constant with one address.
  defp marker do
    key = make_ref()
    Map.delete(%{key => nil}, key)
  end

  defp walk(%_module{__unknown__: _} = struct, acc, fun) do
    {fields, acc} = struct |> Map.delete(:__unknown__) |> walk_values(acc, fun)
    fun.(Map.put(fields, :__unknown__, struct.__unknown__), acc)
  end

  # Elements that differ only in their unknown fields would merge, so such a set stays as it is.
  defp walk(%MapSet{} = set, acc, fun) do
    {elements, acc} = walk(MapSet.to_list(set), acc, fun)
    walked = MapSet.new(elements)
    {if(MapSet.size(walked) == MapSet.size(set), do: walked, else: set), acc}
  end

  defp walk(map, acc, fun) when is_non_struct_map(map), do: walk_values(map, acc, fun)

  # The guard fails for an improper list, which the encoder reports.
  defp walk(list, acc, fun) when length(list) >= 0,
    do: Enum.map_reduce(list, acc, &walk(&1, &2, fun))

  defp walk({key, value}, acc, fun) do
    {value, acc} = walk(value, acc, fun)
    {{key, value}, acc}
  end

  defp walk(other, acc, _fun), do: {other, acc}

  defp walk_values(map, acc, fun) do
    {pairs, acc} = walk(Map.to_list(map), acc, fun)
    {Map.new(pairs), acc}
  end
end
