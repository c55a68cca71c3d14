defmodule Callboard.Workflow.Branches do
  @moduledoc false
  # The branches of one execution: their outcomes, the joins that wait for them, and the order in
  # which processes continue without a response from the node.

  alias Callboard.Workflow.Outcome

  # `:cancelled` has the number of refused operations of each cancelled branch. These branches
  # continue first, from `:urgent`, so they release their permits before the canceller continues.
  defstruct running: %{},
            children: %{},
            parents: %{},
            ended: %{},
            cancelled: %{},
            joins: [],
            ready: :queue.new(),
            urgent: :queue.new()

  @type t :: %__MODULE__{}
  @type from :: {pid(), term()}

  @doc "Adds a branch, which waits for the message `{:start, nil}`."
  @spec add(t(), pid(), pid() | nil) :: t()
  def add(branches, pid, parent) do
    children = Map.update(branches.children, parent, [pid], &[pid | &1])
    branches = put_in(branches.parents[pid], parent)

    branches =
      if cancelled?(branches, parent), do: put_in(branches.cancelled[pid], 0), else: branches

    ready(
      %{branches | running: Map.put(branches.running, pid, true), children: children},
      {pid, :start},
      nil
    )
  end

  @spec running?(t(), pid()) :: boolean()
  def running?(branches, pid), do: is_map_key(branches.running, pid)

  @spec started?(t(), pid()) :: boolean()
  def started?(branches, pid), do: not :queue.member({{pid, :start}, nil}, branches.ready)

  @spec cancelled?(t(), pid() | nil) :: boolean()
  def cancelled?(branches, pid), do: is_map_key(branches.cancelled, pid)

  @doc "Marks a running branch and its descendants as cancelled, and returns the newly marked ones."
  @spec cancel(t(), pid()) :: {[pid()], t()}
  def cancel(branches, pid) do
    pids = if running?(branches, pid), do: [pid | descendants(branches, pid)], else: []
    pids = Enum.reject(pids, &cancelled?(branches, &1))
    {pids, %{branches | cancelled: Enum.into(pids, branches.cancelled, &{&1, 0})}}
  end

  @doc "Counts a stopped or refused operation of a cancelled branch, and returns the total."
  @spec count_refusal(t(), pid()) :: {pos_integer(), t()}
  def count_refusal(branches, pid),
    do: get_and_update_in(branches.cancelled[pid], &{&1 + 1, &1 + 1})

  @doc "Ends the join of a process with `reply`, unless the end of a cancelled branch will wake it."
  @spec interrupt_join(t(), pid(), term()) :: t()
  def interrupt_join(branches, pid, reply) do
    with {from, pids} = join <- Enum.find(branches.joins, &match?({{^pid, _tag}, _pids}, &1)),
         false <- Enum.any?(pids, &cancelled?(branches, &1)) do
      ready(%{branches | joins: List.delete(branches.joins, join)}, from, reply)
    else
      _no_join -> branches
    end
  end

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
        resume(branches, from, {first, branches.ended[first].outcome})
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
  def ready?(branches),
    do: not (:queue.is_empty(branches.urgent) and :queue.is_empty(branches.ready))

  @doc "Returns the next process that can continue, and its reply."
  @spec pop_ready(t()) :: {from(), term(), t()}
  def pop_ready(branches) do
    queue = if :queue.is_empty(branches.urgent), do: :ready, else: :urgent
    {{:value, {from, reply}}, branches} = Map.get_and_update!(branches, queue, &:queue.out/1)
    {from, reply, branches}
  end

  @doc "Lets a process continue after those that are already in its queue."
  @spec ready(t(), from(), term()) :: t()
  def ready(branches, from, reply),
    do: Map.update!(branches, queue(branches, from), &:queue.in({from, reply}, &1))

  @doc "Lets a caller that need not wait continue before the others in its queue."
  @spec resume(t(), from(), term()) :: t()
  def resume(branches, from, reply),
    do: Map.update!(branches, queue(branches, from), &:queue.in_r({from, reply}, &1))

  defp queue(branches, {pid, _tag}), do: if(cancelled?(branches, pid), do: :urgent, else: :ready)
end
