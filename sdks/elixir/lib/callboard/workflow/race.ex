defmodule Callboard.Workflow.Race do
  @moduledoc false
  # Runs the branches of a race. The losers end when the node stops their operations.

  alias Callboard.Workflow
  alias Callboard.Workflow.{Branch, Execution}

  @type branch :: {name :: term(), handle :: Workflow.t(), (Workflow.t() -> term())}

  @doc "`report` tells the node that a branch has ended, and returns the winner."
  @spec run!(Workflow.t(), [branch()], (String.t() -> String.t())) ::
          {term(), term()}
  def run!(wf, [_ | _] = functions, report) do
    branches =
      for {name, handle, fun} <- functions,
          do: {name, Branch.async(handle, fn -> fun.(handle) end)}

    reports =
      for {name, branch} <- branches do
        Branch.async(wf, fn ->
          Branch.await_first([branch])
          report.(to_string(name))
        end)
      end

    winner = reports |> Branch.await_first() |> Branch.await!()

    {name, branch} =
      Enum.find(branches, &(to_string(elem(&1, 0)) == winner)) ||
        raise "the race lacks its winning branch #{winner}"

    losers = for {_name, other} <- branches, other != branch, do: {other.pid, other.wf.prefix}
    Execution.call(wf, {:lost, Map.new(losers)})
    {name, Branch.await!(branch)}
  end
end
