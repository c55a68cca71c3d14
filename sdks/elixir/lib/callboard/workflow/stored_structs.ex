defmodule Callboard.Workflow.StoredStructs do
  @moduledoc false
  # Compares the structs in a stored term with their modules, which a deploy may have changed.

  @type change :: {:missing, struct()} | {:renamed | :removed, module(), [atom()]}

  @spec defined?(module()) :: boolean()
  def defined?(module),
    do: Code.ensure_loaded?(module) and function_exported?(module, :__struct__, 0)

  @doc "Returns the structs, at any depth, that are unknown or have unknown fields."
  @spec changes(term()) :: [change()]
  def changes(%module{} = stored) do
    if defined?(module),
      do: unread(stored, module.__struct__()) ++ changes(Map.from_struct(stored)),
      else: [{:missing, stored}]
  end

  def changes([head | tail]), do: changes(head) ++ changes(tail)
  def changes(term) when is_map(term), do: changes(Map.to_list(term))
  def changes(term) when is_tuple(term), do: changes(Tuple.to_list(term))
  def changes(_term), do: []

  @doc "Gives the structs the defaults of the fields that have been added."
  @spec complete(term()) :: term()
  def complete(%module{} = stored) do
    fields = complete(Map.from_struct(stored))
    if defined?(module), do: struct(module, fields), else: stored
  end

  def complete([head | tail]), do: [complete(head) | complete(tail)]
  def complete(map) when is_map(map), do: map |> Map.to_list() |> complete() |> Map.new()

  def complete(tuple) when is_tuple(tuple),
    do: tuple |> Tuple.to_list() |> complete() |> List.to_tuple()

  def complete(term), do: term

  defp unread(%module{} = stored, current) do
    names = for {name, value} <- Map.drop(stored, Map.keys(current)), value != nil, do: name
    kind = if Map.drop(current, Map.keys(stored)) == %{}, do: :removed, else: :renamed
    if names == [], do: [], else: [{kind, module, Enum.sort(names)}]
  end
end
