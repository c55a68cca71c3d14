defmodule Callboard.JSONTest do
  use ExUnit.Case, async: true
  alias Callboard.{JSON, Number, ValueError}

  defmodule Line do
    use Callboard.Struct, sku: :string, count: [type: :integer, default: 1]
  end

  defp read(text, type \\ :any), do: JSON.load!(elem(JSON.parse(text), 1), "state", type)
  defp write(value, type \\ :any), do: JSON.encode(JSON.dump!(value, "state", type))

  test "numbers keep their digits" do
    text = "[0.1,-123456789012345678901234567890,0.1234567890123456789012,1.0e999,1.0e-999]"
    assert [0.1, _integer, %Number{}, %Number{}, %Number{}] = read(text)
    assert write(read(text)) == text
    assert read("1.10", :decimal) == "1.10"
    assert read("[1e2,1.50,0.00]") === [100.0, 1.5, 0.0]
    assert %Number{} = read(String.duplicate("9", 400) <> ".5")
  end

  test "a value that would not read back is rejected with its path" do
    values = [:ok, {1, 2}, %{a: 1}, %{1 => 1}, <<255>>, [1 | 2], self(), MapSet.new()]

    for value <- values ++ [~D[2026-01-01], %Line{sku: "a"}, %Number{text: "1,2"}] do
      assert_raise ValueError, ~r/^state\.a\[1\] /, fn -> write(%{"a" => [0, value]}) end
    end
  end

  test "a typed field rejects a value that it would change" do
    berlin = %{~U[2026-01-01 00:00:00Z] | time_zone: "Europe/Berlin", utc_offset: 3600}
    extra = Map.put(%Line{sku: "a"}, :note, 1)

    for {type, value} <- [
          {Line, extra},
          {Line, %Line{}},
          datetime: berlin,
          integer: 1.0,
          decimal: 1.5,
          date: "2026-01-01"
        ],
        do: assert_raise(ValueError, fn -> write(value, type) end)

    for {type, text} <- [
          float: "9007199254740993",
          datetime: ~s("2026-01-01T00:00:00"),
          time: ~s("09:00:00+01:00")
        ],
        do: assert_raise(ValueError, fn -> read(text, type) end)
  end

  test "a timestamp is read as UTC, and truncated to microseconds" do
    for time <- ["00:00:00.1234567Z", "01:00:00.123456999+01:00"],
        do: assert(read(~s("2026-01-01T#{time}"), :datetime) == ~U[2026-01-01 00:00:00.123456Z])
  end

  test "a negative duration has a leading sign" do
    assert write(Duration.new!(hour: -1), :duration) == ~s("-PT1H")

    for text <- ~w("-P1DT2H3.5S" "-PT0.5S" "PT0S" "PT1H" "PT1H-30M"),
        do: assert(write(read(text, :duration), :duration) == text)
  end

  test "a message may have atom keys, unless they collide" do
    assert write(%{a: %Line{sku: "s"}}, :message) == ~s({"a":{"count":1,"sku":"s"}})
    assert_raise ValueError, ~r/key twice/, fn -> write(%{"a" => 1, a: 2}, :message) end
  end

  test "unknown fields are kept, and input creates no atoms" do
    line = read(~s({"sku":"a","zz_unseen":1.10}), Line)
    assert write(%{line | sku: "b"}, Line) == ~s({"count":1,"sku":"b","zz_unseen":1.10})
    assert_raise ValueError, fn -> read(~s("zz_unseen"), {:enum, [:a]}) end
    assert_raise ArgumentError, fn -> String.to_existing_atom("zz_unseen") end
    assert_raise ValueError, "state[0].sku is required", fn -> read("[{}]", {:list, Line}) end
  end

  test "only complete JSON is parsed" do
    for text <- ["", "{", "1 2", <<?", 255, ?">>], do: assert(JSON.parse(text) == :error)
    assert read(~s({"a":1,"a":2}\r\n)) == %{"a" => 2}
    assert read("12\n") == 12
  end
end
