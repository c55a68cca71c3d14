defmodule Probe do
  @moduledoc "An actor that runs a test's function as its action."
  use Callboard.Actor,
    name: "Probe",
    state: 0,
    calls: [
      :run,
      :echo,
      add: [argument: :integer],
      toggle: [argument: {:enum, [:on, :off]}, reply: {:enum, [:on, :off]}],
      slow: [turn_timeout: 200],
      get: [read_only: true],
      brief: [turn_timeout: 4_000]
    ]

  @doc "Returns the request that runs `fun` with the context and the state."
  def run(fun, action \\ :run) do
    id = System.unique_integer()
    :persistent_term.put({__MODULE__, id}, fun)
    {action, id}
  end

  @impl true
  def handle_call({:add, n}, _ctx, total), do: {:reply, total + n, total + n}
  def handle_call({:get, nil}, _ctx, total), do: {:reply, total, total}
  def handle_call({:toggle, :on}, _ctx, total), do: {:reply, :off, total}
  def handle_call({:slow, nil}, _ctx, _total), do: Process.sleep(:infinity)
  def handle_call({:echo, value}, ctx, total), do: {:reply, [ctx.key, value], total}

  def handle_call({action, id}, ctx, total) when action in [:run, :brief],
    do: :persistent_term.get({__MODULE__, id}).(ctx, total)
end
