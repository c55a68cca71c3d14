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

  test "the error for a zoned timestamp names the zone as the cause" do
    berlin = %{~U[2026-01-01 00:00:00Z] | time_zone: "Europe/Berlin", utc_offset: 3600}
    assert_raise ValueError, ~r/is a DateTime in another zone/, fn -> write(berlin, :datetime) end
  end

  test "a message can have dates and times as keys" do
    assert write(%{~D[2026-01-01] => 1}, :message) == ~s({"2026-01-01":1})
    assert write(%{~U[2026-01-01 00:00:00Z] => 1}, :message) == ~s({"2026-01-01T00:00:00Z":1})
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

  test "a message may have atoms, pairs and the usual structs" do
    time = ~U[2026-01-01 10:00:00Z]
    berlin = %{time | time_zone: "Europe/Berlin", zone_abbr: "CET", utc_offset: 3600}

    for {value, text} <- [
          {:ok, ~s("ok")},
          {time, ~s("2026-01-01T10:00:00Z")},
          {berlin, ~s("2026-01-01T10:00:00+01:00")},
          {[~D[2026-01-01], ~T[10:00:00]], ~s(["2026-01-01","10:00:00"])},
          {~N[2026-01-01 10:00:00], ~s("2026-01-01T10:00:00")},
          {Duration.new!(minute: 5), ~s("PT5M")},
          {MapSet.new([:b, :a]), ~s(["a","b"])},
          {[z: 1, a: %{7 => nil}], ~s({"z":1,"a":{"7":null}})},
          {%Derived{shown: 1, hidden: self()}, ~s({"shown":1})}
        ],
        do: assert(write(value, :message) == text)

    for value <- [{:ok, 1}, [{1, 2}], [{:a, 1}, 2], [a: 1, a: 2], 1..2, %Derived{shown: self()}],
        do: assert_raise(ValueError, ~r/^state\.a/, fn -> write(%{a: value}, :message) end)
  end

  test "a duration is written with its whole value, in any unit" do
    for {units, text} <- [
          {[microsecond: {1_500_000, 6}], "PT1.500000S"},
          {[microsecond: {-2_000_000, 6}], "-PT2S"},
          {[microsecond: {123_456, 3}], "PT0.123456S"},
          {[second: 1, microsecond: {-5, 6}], "PT0.999995S"},
          {[minute: 90, microsecond: {0, 6}], "PT90M"},
          {[week: 2, hour: 36], "P2WT36H"}
        ],
        do: assert(write(Duration.new!(units), :duration) == ~s("#{text}"))
  end

  test "the forms of other languages are read" do
    for text <- ["2026-01-01T01:00:00+01:00[Europe/Berlin]", "2026-01-01t00:00:00-00:00"],
        do: assert(read(~s("#{text}"), :datetime) == ~U[2026-01-01 00:00:00Z])

    assert read("[4.9E-324,0.10000000000000001]", {:list, :float}) == [5.0e-324, 0.1]

    for {type, text} <- [
          float: "1e-400",
          naive_datetime: ~s("2026-01-01T00:00:00Z")
        ],
        do: assert_raise(ValueError, fn -> read(text, type) end)
  end

  test "an ordered map keeps its order" do
    type = {:ordered_map, :integer, :integer}

    for keys <- [[], [1, 2], [2, 1], Enum.to_list(10..60), Enum.to_list(60..10//-1)] do
      pairs = Enum.map(keys, &{&1, 0})
      assert read(write(pairs, type), type) == pairs
    end

    assert_raise ValueError, ~r/key twice/, fn -> write([{1, 1}, {1, 2}], type) end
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
