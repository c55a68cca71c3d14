defmodule Callboard.ResumableStreamTest do
  use ExUnit.Case, async: true
  import Callboard.StreamWriter
  alias Callboard.{Error, ResumableStream, Test}

  defmodule Reply do
    use ResumableStream, name: "Reply"
  end

  defmodule Dates do
    use ResumableStream, name: "Dates", values: :date
  end

  @large String.duplicate("x", 100_000)

  setup_all do
    %{kit: start_supervised!({Test, actors: [Probe, Reply, Dates]})}
  end

  setup %{kit: kit}, do: Test.connect(kit)

  defp in_turn(fun), do: Callboard.call({Probe, "p"}, Probe.run(&{:reply, fun.(&1), &2}))

  defp write_all(ctx, stream, values, opts \\ []) do
    out = open!(ctx, stream, opts)
    Enum.each(values, &write!(out, &1))
  end

  test "writers that stay open are flushed, and keep their own parts" do
    {:ok, _reply} =
      in_turn(fn ctx ->
        write_all(ctx, {Reply, "open"}, List.duplicate(@large, 15), end: false)
        write_all(ctx, {Reply, "open"}, ["a", 7, "b"], end: false)
      end)

    assert {:ok, %{status: :open} = content} = ResumableStream.current({Reply, "open"})
    assert ResumableStream.text(content) == String.duplicate(@large, 15) <> "ab"
  end

  test "a large value fails, and the stream keeps the earlier values" do
    assert {:error, %Error{reason: "PAYLOAD_TOO_LARGE"}} =
             in_turn(&write_all(&1, {Reply, "large"}, ["a", "b", @large <> @large]))

    {:ok, content} = ResumableStream.current({Reply, "large"})
    assert ResumableStream.text(content) == "ab"
  end

  test "a reader that comes first receives values of the declared type" do
    test = self()

    reader =
      Task.async(fn ->
        {Dates, "d"}
        |> ResumableStream.follow!()
        |> Stream.each(&send(test, &1.status))
        |> Enum.reduce(%ResumableStream{}, &ResumableStream.apply_page(&2, &1))
      end)

    assert_receive :absent, 30_000
    {:ok, _reply} = in_turn(&write_all(&1, {Dates, "d"}, [~D[2027-01-02]]))
    assert ResumableStream.values(Task.await(reader, :infinity)) == [~D[2027-01-02]]
  end

  test "a task can write, but cannot open a writer" do
    {:ok, message} =
      in_turn(fn ctx ->
        out = open!(ctx, {Reply, "task"})

        Task.await(
          Task.async(fn ->
            write!(out, "a")
            assert_raise(ArgumentError, fn -> open!(ctx, {Reply, "other"}) end).message
          end)
        )
      end)

    assert message =~ "only the process of an action"
    {:ok, content} = ResumableStream.result({Reply, "task"})
    assert ResumableStream.text(content) == "a"
  end

  test "the content drops reset parts and expired streams" do
    events =
      for {part, values} <- [a: ["old"], b: ["1"], a: nil, a: ["3"], b: ["2"]],
          do: %{position: 1, part: "#{part}", values: values || [], reset: values == nil}

    page = %{events: events, position: 5, more: false, status: :open, error: nil}
    content = ResumableStream.apply_page(%ResumableStream{}, page)
    assert ResumableStream.text(content) == "123"
    expired = ResumableStream.apply_page(content, %{page | events: [], status: :expired})
    assert ResumableStream.values(expired) == []
  end
end
