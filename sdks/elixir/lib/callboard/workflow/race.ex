defmodule Callboard.Workflow.Race do
  @moduledoc false
  # Runs the branches of a race. The losers end when the node stops their operations.

  alias Callboard.Workflow.{Attempt, Outcome}

  @doc "`report` tells the node that a branch has ended, and returns the winner."
  @spec run!([{term(), (-> term())}], (String.t() -> String.t())) :: {term(), term()}
  def run!([_ | _] = branches, report) do
    Attempt.check_outside!()
    inbox = Process.alias()
    Enum.each(branches, fn {name, fun} -> start(inbox, to_string(name), fun, report) end)

    try do
      winner = receive do: ({^inbox, :winner, outcome} -> Outcome.resume!(outcome))

      {name, _fun} =
        Enum.find(branches, &(to_string(elem(&1, 0)) == winner)) ||
          raise "the race lacks its winning branch #{winner}"

      receive do: ({^inbox, ^winner, outcome} -> {name, Outcome.resume!(outcome)})
    after
      Process.unalias(inbox)
      flush(inbox)
    end
  end

  defp start(inbox, name, fun, report) do
    spawn_link(fn ->
      send(inbox, {inbox, name, Outcome.isolate(fun)})
      send(inbox, {inbox, :winner, Outcome.capture(fn -> report.(name) end)})
    end)
  end

  defp flush(inbox) do
    receive do
      {^inbox, _name, _outcome} -> flush(inbox)
    after
      0 -> :ok
    end
  end
end
