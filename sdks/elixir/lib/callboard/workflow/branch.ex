defmodule Callboard.Workflow.Branch do
  @moduledoc """
  Parallel work in a `Callboard.Workflow`. Each branch is a process, but only one runs at a time,
  and a replay runs them in the same order. Their steps do run in parallel.

      hotel = Branch.async(wf, fn -> step!(wf, :hotel, &Hotels.book/0) end)
      flight = Branch.async(wf, fn -> step!(wf, :flight, &Flights.book/0) end)
      [room, seat] = Branch.await_all!([hotel, flight])
  """

  alias Callboard.Workflow
  alias Callboard.Workflow.{Execution, Outcome}

  defstruct [:wf, :pid]

  @type t :: %__MODULE__{}

  @doc "Creates a branch, which starts when the caller next waits. Only an await raises its error."
  @spec async(Workflow.t(), (-> term())) :: t()
  def async(wf, fun) when is_function(fun, 0),
    do: %__MODULE__{wf: wf, pid: Execution.call(wf, {:async, fun})}

  @doc "Waits for a branch, and returns its value or raises its error."
  @spec await!(t()) :: term()
  def await!(branch), do: [branch] |> join() |> elem(1) |> Outcome.resume!()

  @doc "Returns the values of all branches. It raises the first error at once, and cancels nothing."
  @spec await_all!([t()]) :: [term()]
  def await_all!(branches) do
    values = collect(branches, %{})
    Enum.map(branches, &values[&1.pid])
  end

  @doc "Returns the branch that ends first, with a value or an error. The others keep running."
  @spec await_first([t(), ...]) :: t()
  def await_first([branch | _] = branches), do: %{branch | pid: elem(join(branches, :race), 0)}

  @doc """
  Cancels a running branch and the branches that it has started. Their pending and later
  operations raise a `Callboard.Error` with the reason `BRANCH_CANCELLED`, and so does `await!/1`.

  Their `after` blocks run before this function returns, up to their first wait, and can use
  shielded operations. To wait for that clean-up, call `await_first([branch])`. If the branch was
  created with a shielded handle, its pending shielded operation is stopped too.

  A branch that waits outside an operation or an await, for example in `receive`, is killed.
  """
  @spec cancel(t()) :: :ok
  def cancel(branch), do: Execution.call(branch.wf, {:cancel, branch.pid, branch.wf.shielded})

  defp collect([], values), do: values

  defp collect(branches, values) do
    {pid, outcome} = join(branches)

    collect(
      Enum.reject(branches, &(&1.pid == pid)),
      Map.put(values, pid, Outcome.resume!(outcome))
    )
  end

  defp join(branches, kind \\ :join),
    do: Execution.call(hd(branches).wf, {kind, Enum.map(branches, & &1.pid)})
end
