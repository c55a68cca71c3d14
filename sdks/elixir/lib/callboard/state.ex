defmodule Callboard.State do
  @moduledoc false
  # Reads the state of a turn, and decides whether to write it.

  alias Callboard.{Definition, JSON}
  alias Callboard.State.{AddedFields, HiddenFields, Migration, StoredText}

  # `:json` is the tree that `:value` was read from. `:saved?` is false if the next turn would
  # read another value, such as a new actor's random id. `:whole` is `:value` with the unknown
  # fields that `:hidden` holds.
  defstruct [:value, :whole, :json, :hidden, saved?: false]

  @type t :: %__MODULE__{}

  @spec read!(Definition.t(), map(), :keep | :reject) :: t()
  def read!(type, %{"state" => json} = turn, unknown) do
    stored = Migration.run!(json, type, turn["state_version"] || 0)
    filled = fill(type, stored, type.initial)
    json = if filled === stored, do: stored, else: fill(type, stored, initial(type))
    unknown = if unknown == :keep and not type.hides_unknown?, do: :warn, else: unknown
    whole = JSON.load!(json, "state", type.state_type, unknown)
    {value, hidden} = if type.hides_unknown?, do: HiddenFields.hide(whole), else: {whole, nil}
    %__MODULE__{value: value, whole: whole, json: json, hidden: hidden, saved?: json === filled}
  end

  def read!(type, _turn, _unknown) do
    value = initial(type)
    %__MODULE__{value: value, whole: value}
  end

  @doc "Returns the fields of the result that store `new`."
  @spec write!(Definition.t(), t(), term()) :: map()
  def write!(%{pooled?: true}, %{value: same}, same), do: %{}
  def write!(%{pooled?: true}, _old, _new), do: raise("a pool cannot change its state")
  def write!(_type, %{value: same, saved?: true}, same), do: %{}

  def write!(type, old, new) do
    if type.fill_missing?, do: AddedFields.require_keys!(new, type.initial)
    new = keep_unknown(old.whole, HiddenFields.reveal(new, old.hidden))
    json = JSON.dump!(new, "state", type.state_type)
    json = StoredText.restore(type.state_type, {old.json, old.whole}, {json, new})
    %{state: json, state_version: type.version}
  end

  @doc "Returns the path of a field in which two different states differ."
  @spec changed_path(term(), term()) :: String.t()
  def changed_path(%{} = old, %{} = new) do
    key = Enum.find(Map.keys(old) ++ Map.keys(new), &(Map.fetch(old, &1) !== Map.fetch(new, &1)))
    if is_atom(key) or is_binary(key), do: "state.#{key}", else: "state"
  end

  def changed_path(_old, _new), do: "state"

  defp fill(%{fill_missing?: true}, json, initial), do: AddedFields.fill_keys(json, initial)
  defp fill(_type, json, initial), do: AddedFields.fill(json, initial)

  # The option is evaluated again, because it may contain the time or a random id.
  defp initial(type), do: type.module.__callboard_actor__()[:state]

  # An action may build its state from scratch instead of updating it.
  defp keep_unknown(%module{__unknown__: unknown}, %module{} = new),
    do: %{new | __unknown__: unknown}

  defp keep_unknown(_old, new), do: new
end
