defmodule Callboard.WorkflowErrorTest do
  use ExUnit.Case, async: true
  alias Callboard.{Client, Error, Run, Test}

  defmodule Flow do
    use Callboard.Workflow, name: "Flow"
    import Callboard.Workflow

    @impl true
    def run(wf, "failing undos") do
      for {name, error} <- [
            bare: :error,
            file: {:error, :eacces, "path"},
            multi: {:error, :refund, :busy, %{}}
          ] do
        undo = fn _result, attempt ->
          if attempt.number == 1,
            do: error,
            else: send(Callboard.WorkflowErrorTest, {:undone, name})
        end

        step!(wf, name, fn -> 1 end, undo: undo)
      end

      {:error, Error.new("DECLINED", "no")}
    end

    def run(wf, "undo " <> form) do
      returned = %{"atom" => :private, "tuple" => {:ok, :private}}
      child!(wf, :order, Flow, "child", undo: fn _result -> returned[form] end)
      {:error, Error.new("DECLINED", "no")}
    end

    def run(_wf, "child"), do: :ok
    def run(_wf, "reason"), do: {:error, :private}
    def run(wf, "wait"), do: signal!(wf, :never)
  end

  setup_all do
    [kit: start_supervised!({Test, actors: [Flow]})]
  end

  setup %{kit: kit} do
    TestName.register(__MODULE__)
    Test.connect(kit)
  end

  test "an undo that returns :error or a longer error tuple is retried", %{kit: kit} do
    {:ok, _started} = Run.start({Flow, "undos"}, "failing undos")
    Test.advance(kit, :timer.minutes(1))
    assert {:error, %Error{reason: "DECLINED"}} = Run.result({Flow, "undos"})
    for name <- [:bare, :file, :multi], do: assert_received({:undone, ^name})
  end

  test "a child's undo with another value says what it must return" do
    for input <- ["undo atom", "undo tuple"] do
      assert blocked(input) =~ ~s(:undo of "order" must return the compensating {actor, request})
    end
  end

  test "a plain error reason from the function blocks the run with the remedy" do
    assert blocked("reason") =~ "return {:error, Callboard.Error.new("
  end

  test "a repeated wait for the result gives no advice about idempotency keys", %{kit: kit} do
    run = {Flow, "cancelled"}
    {:ok, _started} = Run.start(run, "wait")
    :ok = Run.cancel(run)
    assert {:error, %Error{reason: "RUN_CANCELLED"} = error} = Run.result(run)

    links = for mode <- [:lose_reply, :open], do: Link.start(Test.client(kit), mode)
    assert Run.result(run, client: Client.new(server: Enum.join(links, ","))) == {:error, error}
  end

  # The run is terminated, because its retries would slow down the clock of later tests.
  defp blocked(input) do
    run = {Flow, input}
    assert {:error, %Error{reason: "RUN_BLOCKED", message: message}} = Run.run(run, input)
    Callboard.call!(run, :terminate)
    refute message =~ "private"
    message
  end
end
