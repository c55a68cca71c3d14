defmodule Relay do
  @moduledoc "The Elixir host of the test in which all languages call each other."

  use Callboard.Struct, total: :integer, told: :integer

  use Callboard.Actor,
    name: "RelayElixir",
    state: %__MODULE__{total: 0, told: 0},
    calls: [:pass, get: [read_only: true]],
    casts: [:note]

  @impl true
  def handle_call({:pass, %{"amount" => n, "route" => []}}, _ctx, state),
    do: {:reply, %{hops: 1}, %{state | total: state.total + n}}

  def handle_call({:pass, %{"amount" => n, "route" => [type | rest]}}, ctx, state) do
    next = {type, ctx.key}
    %{"hops" => hops} = Callboard.call!(next, {:pass, %{amount: n, route: rest}})
    note = {:cast, next, {:note, %{amount: n}}}
    {:reply, %{hops: hops + 1}, %{state | total: state.total + n}, [note]}
  end

  def handle_call({:get, _}, _ctx, state), do: {:reply, state, state}

  @impl true
  def handle_cast({:note, %{"amount" => n}}, _ctx, state),
    do: {:noreply, %{state | told: state.told + n}}
end
