defmodule Incrementor.CounterTest do
  use ExUnit.Case, async: true
  alias Incrementor.Counter

  test "counts calls and casts until it is stopped" do
    kit = start_supervised!({Callboard.Test, actors: [Counter]})
    Callboard.Test.connect(kit)
    counter = {Counter, "u1"}

    assert %{"total" => 2} = Callboard.call!(counter, {:add, %{amount: 2}})
    :ok = Callboard.cast(counter, {:add, %{amount: 3}})
    Callboard.Test.advance(kit, 0)
    Callboard.call!(counter, :stop)

    assert {:error, %{reason: "COUNTER_STOPPED"}} = Callboard.call(counter, {:add, %{amount: 1}})
    assert %{total: 5, additions: 2, lives: 1} = Callboard.call!(counter, :total, as: Counter)
  end
end
