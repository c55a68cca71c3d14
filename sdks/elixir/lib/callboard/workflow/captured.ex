defmodule Callboard.Workflow.Captured do
  @moduledoc false
  # Describes the data that the function of a step captures, which a replay compares.

  # These limits bound the work for each step.
  @items_max 256
  @depth_max 8
  @values_max 1_024

  @doc "Returns the field `captured` of a step's request."
  @spec describe(function()) :: %{optional(:captured) => String.t()}
  def describe(body) do
    {shapes, values} = body |> variables(@depth_max) |> Enum.map(&variable/1) |> Enum.unzip()

    if Enum.all?(values, &(&1 == [])),
      do: %{},
      else: %{captured: "#{digest(shapes)}:#{digest(values)}"}
  end

  # A wrapper such as a transaction captures the function that has the step's data.
  defp variables(fun, depth) when is_function(fun) and depth > 0 do
    {:env, env} = Function.info(fun, :env)
    Enum.flat_map(env, &variables(&1, depth - 1))
  end

  defp variables(term, _depth), do: [term]

  # A deploy that adds a variable or a field changes only the shape.
  defp variable(term) do
    found = walk(term, @depth_max, %{fields: [], values: [], left: @values_max})
    {found.fields |> Enum.uniq() |> Enum.sort(), found.values}
  end

  defp walk(_term, _depth, %{left: 0} = found), do: found

  defp walk(term, _depth, found) when is_number(term) or is_atom(term) or is_binary(term) do
    text = to_string(term)
    %{found | values: ["#{byte_size(text)}:", text | found.values], left: found.left - 1}
  end

  defp walk(_term, 0, found), do: %{found | left: found.left - 1}

  defp walk(term, depth, found) do
    {fields, parts} = parts(term)
    found = %{found | fields: fields ++ found.fields, left: found.left - 1}
    Enum.reduce(parts, found, &walk(&1, depth - 1, &2))
  end

  defp parts(list) when is_list(list), do: {[], take(list, @items_max)}
  defp parts(tuple) when is_tuple(tuple), do: parts(Tuple.to_list(tuple))

  defp parts(%MapSet{} = set),
    do: {[], if(MapSet.size(set) > @items_max, do: [MapSet.size(set)], else: Enum.sort(set))}

  # The order of a map's keys differs between processes, and sorting a large map takes too long.
  defp parts(map) when map_size(map) > @items_max, do: {[], [map_size(map)]}

  defp parts(map) when is_map(map) do
    pairs = map |> Map.delete(:__struct__) |> Enum.sort()
    {keys, values} = Enum.unzip(pairs)

    # The other fields of a client can differ between hosts.
    cond do
      Enum.any?(values, &(handle?(&1) or (is_struct(map) and is_function(&1)))) -> {[], []}
      Enum.all?(keys, &is_atom/1) -> {Enum.map(keys, &"#{&1},"), values}
      true -> {[], pairs}
    end
  end

  defp parts(_term), do: {[], []}

  defp handle?(term), do: is_pid(term) or is_reference(term) or is_port(term)

  # Unlike `Enum.take/2`, this accepts improper lists, such as iodata.
  defp take([head | tail], count) when count > 0, do: [head | take(tail, count - 1)]
  defp take(_rest, _count), do: []

  # The variables have no names, and the compiler decides their order.
  defp digest(variables) do
    digests = variables |> Enum.map(&:crypto.hash(:sha256, &1)) |> Enum.sort()
    Base.encode16(:crypto.hash(:sha256, digests))
  end
end
