defmodule Callboard.Request do
  @moduledoc false
  # Converts the parts of a call to the protocol's fields, for clients, turns and side effects.

  alias Callboard.{Definition, Error, JSON}

  @spec new(Callboard.actor(), Callboard.request()) :: map()
  def new(actor, request), do: Map.merge(target(actor), action(request))

  @spec action(Callboard.request()) :: map()
  def action({name, argument}),
    do: Map.put(action(name), :argument, JSON.dump!(argument, "argument"))

  def action(name) when is_atom(name) or is_binary(name), do: %{action: to_string(name)}
  def action(_other), do: raise(ArgumentError, "a request must be action or {action, argument}")

  @spec strings(Enumerable.t() | nil, String.t()) :: %{optional(String.t()) => String.t()}
  def strings(pairs, name), do: JSON.dump!(Map.new(pairs || []), name, {:map, :message, :string})

  @doc "Like `strings/2`, but converts numbers and atoms, because metadata is not read back."
  @spec metadata(Enumerable.t() | nil, String.t()) :: %{optional(String.t()) => String.t()}
  def metadata(pairs, name),
    do: strings(Enum.map(pairs || [], fn {key, value} -> {key, text(value)} end), name)

  @doc "Adds the reply type that the action declares, unless the options have one."
  @spec with_reply_type(keyword(), Callboard.actor(), Callboard.request()) :: keyword()
  def with_reply_type(opts, actor, request) do
    type = Definition.reply_type(name(actor), to_string(name(request)))
    if type, do: Keyword.put_new(opts, :as, {:optional, type}), else: opts
  end

  @doc "Converts the options in `names` to JSON fields, and also returns the remaining options."
  @spec take_fields(keyword(), [atom()]) :: {map(), keyword()}
  def take_fields(opts, names) do
    {taken, opts} = Keyword.split(opts, names)
    fields = for {name, value} <- taken, value != nil, do: {JSON.camel_case(name), value}
    {JSON.dump!(Map.new(fields), "options"), opts}
  end

  @spec reply(term(), JSON.type() | nil) :: Callboard.result()
  def reply(json, type) do
    {:ok, JSON.load!(json, "reply", type || :any)}
  rescue
    error in Callboard.ValueError ->
      {:error, Error.platform(:internal, "BAD_RESPONSE", "the call ran, but #{error.message}")}
  end

  defp text(value) when is_number(value) or (is_atom(value) and value != nil),
    do: to_string(value)

  defp text(value), do: value

  defp name({name, _key_or_argument}), do: name
  defp name(name), do: name

  defp target({type, key}) when is_binary(key) and key != "",
    do: %{type: Definition.name(type), key: JSON.dump!(key, "key", :string)}

  defp target({_type, key}),
    do: raise(ArgumentError, "an actor's key must be a non-empty string, got: #{inspect(key)}")

  defp target(type) do
    if is_atom(type) and Definition.keyed?(type),
      do: raise(ArgumentError, "the actor needs a key, as in {#{inspect(type)}, key}")

    %{type: Definition.name(type)}
  end
end
