defmodule Callboard.Workflow.Branches do
  @moduledoc false
  # The branches of one execution: their outcomes, the joins that wait for them, and the order in
  # which processes continue without a response from the node.

  alias Callboard.Workflow.Outcome

  defstruct running: %{}, children: %{}, parents: %{}, ended: %{}, joins: [], ready: :queue.new()

  @type t :: %__MODULE__{}
  @type from :: {pid(), term()}

  @doc "Adds a branch, which waits for the message `{:start, nil}`."
  @spec add(t(), pid(), pid() | nil) :: t()
  def add(branches, pid, parent) do
    children = Map.update(branches.children, parent, [pid], &[pid | &1])
    branches = put_in(branches.parents[pid], parent)

    ready(
      %{branches | running: Map.put(branches.running, pid, true), children: children},
      {pid, :start},
      nil
    )
  end

  @spec running?(t(), pid()) :: boolean()
  def running?(branches, pid), do: is_map_key(branches.running, pid)

  @doc "Returns the branches that a process has started, directly or not, oldest first."
  @spec descendants(t(), pid()) :: [pid()]
  def descendants(branches, pid) do
    children = Enum.reverse(branches.children[pid] || [])
    Enum.flat_map(children, &[&1 | descendants(branches, &1)])
  end

  @doc "Returns a process, the process that has started it as a branch, and so on."
  @spec lineage(t(), pid() | nil) :: [pid()]
  def lineage(_branches, nil), do: []
  def lineage(branches, pid), do: [pid | lineage(branches, branches.parents[pid])]

  @doc "Replies with the branch of `pids` that ends first, and its outcome."
  @spec join(t(), from(), [pid()]) :: t()
  def join(branches, from, pids) do
    case Enum.filter(pids, &is_map_key(branches.ended, &1)) do
      [] ->
        %{branches | joins: branches.joins ++ [{from, pids}]}

      ended ->
        first = Enum.min_by(ended, &branches.ended[&1].position)
        # The caller need not wait, so it continues before any other process.
        %{
          branches
          | ready: :queue.in_r({from, {first, branches.ended[first].outcome}}, branches.ready)
        }
    end
  end

  @doc "Records the first outcome of a branch."
  @spec finish(t(), pid(), Outcome.t()) :: t()
  def finish(branches, pid, outcome) when is_map_key(branches.running, pid) do
    {woken, joins} = Enum.split_with(branches.joins, fn {_from, pids} -> pid in pids end)
    ended = Map.put(branches.ended, pid, %{position: map_size(branches.ended), outcome: outcome})

    branches = %{
      branches
      | running: Map.delete(branches.running, pid),
        ended: ended,
        joins: joins
    }

    Enum.reduce(woken, branches, fn {from, _pids}, branches ->
      ready(branches, from, {pid, outcome})
    end)
  end

  def finish(branches, _pid, _outcome), do: branches

  @spec ready?(t()) :: boolean()
  def ready?(branches), do: not :queue.is_empty(branches.ready)

  @doc "Returns the next process that can continue, and its reply."
  @spec pop_ready(t()) :: {from(), term(), t()}
  def pop_ready(branches) do
    {{:value, {from, reply}}, ready} = :queue.out(branches.ready)
    {from, reply, %{branches | ready: ready}}
  end

  defp ready(branches, from, reply),
    do: %{branches | ready: :queue.in({from, reply}, branches.ready)}
end
