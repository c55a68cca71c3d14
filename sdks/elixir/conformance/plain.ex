defmodule Conformance.Plain do
  @moduledoc false
  use Callboard.Struct, total: [type: :integer, default: 0]

  use Callboard.Actor,
    name: "Conformance",
    state: %__MODULE__{},
    calls:
      ~w(add fail crash wait block call calls context tag workflow tick news receive)a ++
        Enum.map(~w(read mutate_read tell_read tags)a, &{&1, read_only: true}),
    casts: [:none],
    timers: [tick: 5_000],
    subscriptions: [{"news", action: :news, deliver: :every}, "alerts"],
    history_revisions: 10,
    history_age: :timer.hours(1)

  alias Callboard.Error

  @impl true
  def handle_cast({:none, _}, _ctx, state), do: {:noreply, state}

  @impl true
  def handle_call({:add, %{"amount" => n}}, _ctx, state) when is_integer(n),
    do: total(add(state, n))

  def handle_call({:fail, arg}, _ctx, _state),
    do: {:error, Error.new(arg["reason"], arg["message"])}

  def handle_call({:crash, _}, _ctx, _state), do: raise("boom")
  def handle_call({:read, _}, _ctx, state), do: total(state)
  def handle_call({:mutate_read, _}, _ctx, state), do: total(add(state, 1000))
  def handle_call({:tags, _}, ctx, state), do: {:reply, ctx.tags, state}

  def handle_call({action, arg}, _ctx, state) when action in [:wait, :block] do
    Process.sleep(arg["ms"] || :infinity)
    {:reply, %{}, state}
  end

  def handle_call({:call, arg}, _ctx, state),
    do: {:reply, %{reply: Callboard.call!(actor(arg), request(arg))}, state}

  def handle_call({:calls, %{"count" => count, "action" => action} = arg}, _ctx, state) do
    replies = for i <- 0..(count - 1)//1, do: Callboard.call!(actor(arg), {action, %{amount: i}})
    {:reply, %{replies: replies}, state}
  end

  def handle_call({:context, _}, ctx, state) do
    fields = Map.take(ctx, ~w(request_id attempt key caller metadata epoch revision)a)

    {:reply, Map.put(fields, :created_at_ms, DateTime.to_unix(ctx.created_at, :millisecond)),
     state}
  end

  def handle_call({:tag, %{"name" => name, "value" => value}}, ctx, state) do
    tags = if value == "", do: Map.delete(ctx.tags, name), else: Map.put(ctx.tags, name, value)
    {:reply, %{}, state, tags: tags}
  end

  def handle_call({:workflow, %{"fail" => true}}, _ctx, _state),
    do: {:error, Error.new("ON_PURPOSE", "on purpose")}

  def handle_call({:workflow, arg}, _ctx, state) do
    {state, effects} = {add(state, 1), Enum.flat_map(arg, &effects/1)}
    if arg["pipe"] || arg["forward"], do: {:noreply, state, effects}, else: total(state, effects)
  end

  def handle_call({:tell_read, _}, _ctx, state),
    do: total(state, [{:cast, {"Other", "o"}, {:add, %{amount: 1}}}])

  def handle_call({:tick, _}, ctx, state),
    do: {:reply, %{timer: ctx.metadata["callboard-timer"]}, add(state, 1)}

  def handle_call({action, message}, ctx, state) when action in [:news, :receive],
    do: {:reply, %{channel: ctx.metadata["callboard-channel"], message: message}, add(state, 1)}

  defp add(state, n), do: %{state | total: state.total + n}
  defp total(state, effects \\ []), do: {:reply, %{total: state.total}, state, effects}

  defp actor(arg),
    do: if(arg["key"] in [nil, ""], do: arg["type"], else: {arg["type"], arg["key"]})

  defp request(%{"action" => action, "argument" => argument}), do: {action, argument}
  defp request(%{"action" => action}), do: action

  defp broadcast(%{"message" => message} = arg),
    do: {:broadcast, arg["channel"], message, options(arg)}

  defp broadcast(arg), do: {:broadcast, arg["channel"]}

  defp effects({"tell", all}), do: Enum.map(all, &{:cast, actor(&1), request(&1), options(&1)})

  defp effects({"broadcast", all}),
    do: Enum.map(all, &broadcast/1)

  defp effects({"pipe", next}), do: [{:pipe, actor(next), request(next)}]
  defp effects({"forward", next}), do: [{:forward, actor(next), next["action"]}]
  defp effects({"checkpoint", true}), do: [:checkpoint]
  defp effects({"deactivate", true}), do: [:deactivate]
  defp effects({_flag, false}), do: []

  defp options(arg) do
    at = arg["at_ms"] && DateTime.from_unix!(arg["at_ms"], :millisecond)
    Enum.filter([delay: arg["delay_ms"], at: at, metadata: arg["metadata"]], &elem(&1, 1))
  end
end
