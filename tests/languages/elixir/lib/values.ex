defmodule Values.Sample do
  @moduledoc false
  use Callboard.Struct,
    at: {:optional, :datetime},
    span: {:optional, :duration},
    whole: {:optional, :integer},
    real: {:optional, :float},
    price: {:optional, :decimal},
    bytes: {:optional, :bytes},
    text: {:optional, :string},
    colour: {:optional, {:enum, [:RED, :BLUE]}},
    list: {:optional, {:list, :integer}},
    map: {:optional, {:map, :string, :integer}},
    ranking: {:optional, {:ordered_map, :string, :integer}}
end

defmodule Values.Delivery do
  @moduledoc false
  use Callboard.Struct, to: :string, sample: Values.Sample
end

defmodule Values do
  @moduledoc "The Elixir type of the table of values."
  alias Values.{Delivery, Sample}

  use Callboard.Struct, sample: {:optional, Sample}

  use Callboard.Actor,
    name: "ValuesElixir",
    state: %__MODULE__{},
    calls: [:stamp, :touch, keep: [argument: Sample], pass: [argument: Delivery]]

  @impl true
  def handle_call({:keep, sample}, _ctx, state), do: {:reply, sample, %{state | sample: sample}}

  def handle_call({:pass, %Delivery{to: type, sample: sample}}, ctx, state) do
    reply = Callboard.call!({type, ctx.key}, {:keep, sample}, as: Sample)
    {:reply, reply, %{state | sample: sample}}
  end

  def handle_call({:stamp, _}, ctx, state),
    do: {:reply, %Sample{at: Callboard.Context.now(ctx)}, state}

  def handle_call({:touch, _}, _ctx, state),
    do: {:noreply, %{state | sample: %{(state.sample || %Sample{}) | text: "touched"}}}
end
