defmodule Callboard.JSON do
  @moduledoc false
  # Converts between text, JSON trees and users' values. A parsed tree holds every non-integer as
  # a Callboard.Number, because only the declared type decides whether it becomes a float.

  alias Callboard.JSON.{Dump, Load, Object}
  alias Callboard.Number

  @typedoc "`:object` reads one of the node's documents, whose names are in camel case, as a map."
  @type type :: Callboard.Struct.type() | {:object, keyword(type())} | {:list, type()}

  @typedoc "What to do with undeclared fields. `:warn` keeps them, and warns about nested ones."
  @type unknown :: :keep | :warn | :drop | :reject

  @spec camel_case(atom()) :: String.t()
  def camel_case(name) do
    [first | rest] = String.split(Atom.to_string(name), "_")
    first <> Enum.map_join(rest, &String.capitalize/1)
  end

  @spec parse(binary()) :: {:ok, term()} | :error
  def parse(text) do
    object = fn pairs, acc -> {Object.new(Enum.reverse(pairs)), acc} end

    case :json.decode(text, nil, %{null: nil, float: &%Number{text: &1}, object_finish: object}) do
      {tree, nil, ""} -> {:ok, tree}
      _trailing_text -> :error
    end
  catch
    :error, _reason -> :error
  end

  @spec encode(term()) :: binary()
  def encode(tree), do: tree |> :json.encode(&encode/2) |> IO.iodata_to_binary()

  defp encode(nil, _encoder), do: "null"
  defp encode(%Number{text: text}, _encoder), do: text

  defp encode(%{} = object, encoder) do
    if Object.ordered?(object),
      do: :json.encode_key_value_list(Object.pairs(object), encoder),
      else: :json.encode_map(object, encoder)
  end

  defp encode(value, encoder), do: :json.encode_value(value, encoder)

  @doc "Converts a value to a tree. `name` starts the path in an error."
  @spec dump!(term(), String.t(), Callboard.Struct.type()) :: term()
  def dump!(value, name, type \\ :message), do: Dump.dump(type, value, [name])

  @doc "Makes `load!/3` drop undeclared fields in this process."
  @spec drop_unknown_fields() :: term()
  def drop_unknown_fields, do: Process.put(__MODULE__, :drop)

  @doc "Converts a tree to a value."
  @spec load!(term(), String.t(), type(), unknown()) :: term()
  def load!(tree, name, type \\ :any, unknown \\ Process.get(__MODULE__, :keep)),
    do: Load.load(type, tree, [name], unknown)
end
