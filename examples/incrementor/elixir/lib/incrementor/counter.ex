defmodule Incrementor.Counter do
  @moduledoc "A durable counter that can be stopped."

  use Callboard.Struct,
    total: [type: :integer, default: 0],
    additions: [type: :integer, default: 0],
    lives: [type: :integer, default: 0],
    stopped: [type: :boolean, default: false]

  use Callboard.Actor,
    name: "JsonIncrementor",
    state: %__MODULE__{},
    calls: [:add, :stop, total: [read_only: true]],
    casts: [:init]

  @impl true
  def handle_call({:add, _}, ctx, %{stopped: true} = state) do
    message = "counter #{ctx.key} was stopped at #{state.total}; it takes no more additions"
    {:error, Callboard.Error.new("COUNTER_STOPPED", message)}
  end

  def handle_call({:add, %{"amount" => amount}}, _ctx, state) when is_integer(amount) do
    state = %{state | total: state.total + amount, additions: state.additions + 1}
    {:reply, %{total: state.total, language: "elixir"}, state}
  end

  def handle_call({:total, _}, _ctx, state), do: {:reply, state, state}

  def handle_call({:stop, _}, _ctx, state),
    do: {:reply, %{total: state.total}, %{state | stopped: true}}

  # The action `init` runs at the start of each activation.
  @impl true
  def handle_cast({:init, _}, _ctx, state), do: {:noreply, %{state | lives: state.lives + 1}}
end
