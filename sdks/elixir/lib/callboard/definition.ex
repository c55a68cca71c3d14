defmodule Callboard.Definition do
  @moduledoc false
  # The validated options of an actor, workflow or stream module, and its entry in the manifest.

  alias Callboard.{JSON, Milliseconds, State.HiddenFields}

  @times ~w(idle_timeout turn_timeout snapshot_interval outcomes history_age pause pause_max
            max_age retention timeout period)a
  @type_settings ~w(name kind durability state_version timers subscriptions idle_timeout
                    turn_timeout snapshot_interval outcomes history_age history_revisions
                    mailbox_limit shards pool_min pool_max speculation_off indexes queries sources
                    log call_history)a
  @own_options ~w(state calls casts fill_missing unknown_fields)a
  @action_settings ~w(name read_only internal turn_timeout speculation_off retry tool)a
  @choices %{
    kind: [:keyed, :named, :pooled],
    durability: [:durable, :snapshot, :volatile],
    deliver: [:active, :every]
  }

  defstruct ~w(module name initial state_type version pooled? fill_missing? hides_unknown? actions
               workflow manifest)a

  @type t :: %__MODULE__{}

  @spec new(module()) :: t()
  def new(module) do
    cond do
      options(module)[:workflow] -> workflow(module)
      options(module)[:stream] -> stream(module)
      true -> actor(module)
    end
  rescue
    error in [ArgumentError, Callboard.ValueError] ->
      reraise ArgumentError, "invalid actor #{inspect(module)}: #{error.message}", __STACKTRACE__
  end

  defp workflow(module) do
    {own, settings} = Keyword.split(options(module), [:workflow, :name, :input, :result])
    {type, settings} = Keyword.split(settings, [:call_history])
    workflow = manifest(settings, [:retention, :signals, :tool])

    %__MODULE__{
      module: module,
      name: name(module),
      actions: %{},
      workflow: %{argument: own[:input] || :any, reply: own[:result]},
      manifest:
        Map.merge(manifest(type, [:call_history]), %{name: name(module), workflow: workflow})
    }
  end

  defp stream(module) do
    {type, settings} =
      module |> options() |> Keyword.drop([:stream, :values]) |> Keyword.split([:name, :shards])

    manifest = Map.put(Map.new(type), :stream, manifest(settings, [:retention]))
    %__MODULE__{module: module, name: name(module), actions: %{}, manifest: manifest}
  end

  defp actor(module) do
    {own, settings} = Keyword.split(options(module), @own_options)

    actions =
      actions(module, :handle_call, own[:calls]) ++ actions(module, :handle_cast, own[:casts])

    entries = Enum.map(actions, & &1.manifest)

    validate(%__MODULE__{
      module: module,
      name: name(module),
      initial: own[:state],
      state_type: state_type(own[:state]),
      version: settings[:state_version] || 0,
      pooled?: settings[:kind] == :pooled,
      fill_missing?: fill_missing?(own[:fill_missing], own[:state]),
      hides_unknown?: hides_unknown?(own[:unknown_fields]),
      actions: index(actions, "action"),
      manifest: settings |> manifest(@type_settings) |> Map.put(:actions, entries)
    })
  end

  @spec name(module() | String.t()) :: String.t()
  def name(name) when is_binary(name) and name != "", do: name

  def name(module),
    do: options(module)[:name] || raise(ArgumentError, "the option :name is required")

  @spec keyed?(module()) :: boolean()
  def keyed?(module), do: options(module)[:kind] in [nil, :keyed]

  @doc "Returns the declared type of a stream's values."
  @spec value_type(module() | String.t()) :: Callboard.Struct.type() | nil
  def value_type(name) when is_binary(name), do: nil
  def value_type(module), do: options(module)[:values]

  @spec input_type(module()) :: Callboard.Struct.type() | nil
  def input_type(module), do: options(module)[:input]

  @spec reply_type(module() | String.t(), String.t()) :: Callboard.Struct.type() | nil
  def reply_type(name, _action) when is_binary(name), do: nil

  def reply_type(module, action) do
    result = if action in ["run", "result"], do: options(module)[:result]

    Enum.find_value(with_options(options(module)[:calls]), result, fn {name, opts} ->
      if opts[:reply] && to_string(name) == action, do: opts[:reply]
    end)
  end

  @doc "Builds a map by name, and rejects duplicates."
  @spec index([map()], String.t()) :: %{optional(String.t()) => map()}
  def index(items, noun) do
    Map.new(Enum.group_by(items, &to_string(&1.name)), fn
      {name, [item]} -> {name, item}
      {name, _several} -> raise ArgumentError, "the #{noun} #{name} is declared twice"
    end)
  end

  defp options(module) do
    if exports?(module, :__callboard_actor__, 0),
      do: module.__callboard_actor__(),
      else: raise(ArgumentError, "#{inspect(module)} is not a module that uses Callboard.Actor")
  end

  defp validate(type) do
    JSON.dump!(type.initial, "state", type.state_type)
    type
  end

  defp fill_missing?(option, _state) when option in [nil, false], do: false
  defp fill_missing?(true, state) when is_non_struct_map(state), do: true

  defp fill_missing?(_option, _state),
    do: raise(ArgumentError, ":fill_missing must be a boolean, and needs a plain map in :state")

  defp hides_unknown?(option) when option in [nil, :visible], do: false
  defp hides_unknown?(:hidden), do: HiddenFields.check_runtime!() == :ok

  defp hides_unknown?(_option),
    do: raise(ArgumentError, ":unknown_fields must be in [:visible, :hidden]")

  defp state_type(%module{__unknown__: _}), do: module
  defp state_type(_json), do: :any

  defp actions(module, callback, declared) do
    for {name, opts} <- with_options(declared) do
      exports?(module, callback, 3) or raise ArgumentError, "#{name} needs #{callback}/3"
      {argument, opts} = Keyword.pop(opts, :argument, :any)
      {reply, opts} = Keyword.pop(opts, :reply, :message)
      manifest = manifest([name: name] ++ opts, @action_settings)
      %{name: name, callback: callback, argument: argument, reply: reply, manifest: manifest}
    end
  end

  @doc "Converts options to the protocol's fields."
  @spec manifest(keyword(), [atom()]) :: map()
  def manifest(opts, allowed), do: opts |> Keyword.validate!(allowed) |> Map.new(&setting/1)

  defp setting({name, ms}) when name in @times, do: {"#{name}_ms", milliseconds(name, ms)}

  defp setting({:retry, opts}),
    do: {:retry, manifest(opts, ~w(attempts_max pause pause_max reasons)a)}

  defp setting({:limit, opts}),
    do: {:limit, manifest(opts, ~w(key concurrency rate period workflow)a)}

  defp setting({:signals, names}), do: {:signals, Enum.map(names, &%{name: &1})}

  defp setting({:timers, timers}),
    do:
      {:timers,
       Enum.map(timers, fn {name, ms} -> %{action: name, interval_ms: milliseconds(name, ms)} end)}

  defp setting({:subscriptions, channels}) do
    entries = for {name, opts} <- with_options(channels), do: [channel: name] ++ opts
    {:subscriptions, Enum.map(entries, &manifest(&1, [:channel, :action, :deliver]))}
  end

  defp setting({:indexes, indexes}),
    do: {:indexes, Enum.map(indexes, fn {name, fields} -> %{name: name, fields: fields} end)}

  defp setting({:queries, queries}), do: {:queries, Enum.map(queries, &query/1)}
  defp setting({:tool, text}) when is_binary(text), do: {:tool, %{description: text}}

  defp setting({:tool, opts}) when is_list(opts),
    do: {:tool, manifest(opts, ~w(name description key)a)}

  defp setting({:call_history, true}), do: {:call_history, %{}}

  defp setting({:call_history, opts}) when is_list(opts),
    do: {:call_history, manifest(opts, ~w(max_age payloads)a)}

  defp setting({name, off}) when name in [:tool, :call_history] and off in [nil, false],
    do: {name, nil}

  defp setting({:tool, _other}),
    do: raise(ArgumentError, ":tool must be a description or a keyword list")

  defp setting({:call_history, _other}),
    do: raise(ArgumentError, ":call_history must be a boolean or a keyword list")

  defp setting({:sources, sources}), do: {:sources, Enum.map(with_options(sources), &source/1)}
  defp setting({:log, opts}), do: {:log, manifest(opts, ~w(max_entries max_age internal)a)}

  defp setting({name, value}) when is_map_key(@choices, name) do
    value in @choices[name] or
      raise ArgumentError, ":#{name} must be in #{inspect(@choices[name])}"

    {name, value}
  end

  defp setting(other), do: other

  defp query({name, opts}) when is_list(opts),
    do: manifest([name: name] ++ opts, ~w(name sql tool)a)

  defp query({name, sql}), do: %{name: name, sql: sql}

  defp source({type, opts}) do
    opts[:action] || raise ArgumentError, "the source #{name(type)} needs an :action"
    manifest([type: name(type)] ++ opts, ~w(type action key fields source_actions state_only)a)
  end

  defp milliseconds(name, time) do
    ms = Milliseconds.of!(time, name)
    if ms >= 0, do: ms, else: raise(ArgumentError, ":#{name} must not be negative")
  end

  defp with_options(items), do: Enum.map(items || [], &if(is_tuple(&1), do: &1, else: {&1, []}))

  defp exports?(module, name, arity),
    do:
      is_atom(module) and Code.ensure_loaded?(module) and function_exported?(module, name, arity)
end
