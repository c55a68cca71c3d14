defmodule Callboard.Effects do
  @moduledoc false
  # Adds the side effects that an action returned to the turn's result.

  alias Callboard.{JSON, Milliseconds, Request}

  @spec put(map(), [Callboard.Actor.effect()]) :: map()
  def put(result, effects), do: List.foldr(effects, result, &add/2)

  defp add({kind, to, message}, result) when kind in [:cast, :broadcast],
    do: add({kind, to, message, []}, result)

  defp add({:cast, actor, request, opts}, result),
    do: prepend(result, :tells, Request.new(actor, request), opts, [:delay, :at, :system])

  defp add({:broadcast, channel, message, opts}, result) do
    fields = %{channel: channel, message: JSON.dump!(message, "message")}
    prepend(result, :broadcasts, fields, opts, [])
  end

  defp add({:broadcast, channel}, result),
    do: prepend(result, :broadcasts, %{channel: channel}, [], [])

  defp add({:set_timer, name, request, opts}, result),
    do:
      prepend(result, :timers, Map.put(Request.action(request), :name, name), opts, [:delay, :at])

  defp add({:append_log, entry}, result),
    do: Map.put(result, :log, [JSON.dump!(entry, "entry") | Map.get(result, :log, [])])

  defp add({:cancel_timer, name}, result),
    do: prepend(result, :timers, %{name: name, cancel: true}, [], [])

  defp add({kind, actor, request}, result)
       when kind == :pipe or (kind == :forward and not is_tuple(request)) do
    if Enum.any?([:reply, :pipe, :forward], &is_map_key(result, &1)),
      do: raise(ArgumentError, "a turn can have only one reply, pipe or forward")

    case Map.split(Request.new(actor, request), [:argument]) do
      {%{argument: argument}, next} -> Map.merge(result, %{kind => next, reply: argument})
      {_none, next} -> Map.put(result, kind, next)
    end
  end

  # The list is folded from its end, so the last of these wins.
  defp add({:tags, pairs}, result), do: Map.put_new(result, :tags, Request.strings(pairs, "tags"))

  defp add({:reply_metadata, pairs}, result),
    do: Map.put_new(result, :reply_metadata, Request.metadata(pairs, "reply_metadata"))

  defp add(flag, result) when flag in [:checkpoint, :deactivate, :delete],
    do: Map.put(result, flag, true)

  defp add(other, _result),
    do: raise(ArgumentError, "#{inspect(other, limit: 1)} is not a Callboard.Actor.effect()")

  defp prepend(_result, _list, _fields, opts, allowed) when not is_list(opts) do
    names = inspect(allowed ++ [:metadata])
    raise ArgumentError, "the options of an effect must be a keyword list with keys in #{names}"
  end

  defp prepend(result, list, fields, opts, allowed) do
    opts = Keyword.validate!(opts, [:metadata | allowed])
    {due, opts} = Keyword.split(opts, [:delay, :at])
    entry = Enum.into(opts, Map.merge(fields, Milliseconds.due!(due)), &option/1)
    Map.update(result, list, [entry], &[entry | &1])
  end

  defp option({:metadata, pairs}), do: {:metadata, Request.metadata(pairs, "metadata")}
  defp option({:system, name}), do: {:system, name}
end
