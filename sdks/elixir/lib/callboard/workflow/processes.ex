defmodule Callboard.Workflow.Processes do
  @moduledoc false
  # The processes of a workflow function, and whether they all wait. A process that waits for the
  # execution is parked. Any other is active, and must be inspected: it may wait for a task.

  alias Callboard.Workflow.Wait

  # After these times, a process counts as waiting. It may need a lock that a parked process holds.
  @timeouts %{call: 1_000, running: 10_000}

  defstruct members: %{}, active: %{}, candidate: nil, waits: nil

  @typedoc "`:active` has the time at which each process woke. `:waits` is set while all wait."
  @type t :: %__MODULE__{}

  @doc "Marks the caller as a process that the end of its execution kills."
  @spec enter_scheduled() :: nil
  def enter_scheduled, do: Process.put({__MODULE__, :scheduled}, true)

  @spec caller_scheduled?() :: boolean()
  def caller_scheduled?, do: Process.get({__MODULE__, :scheduled}, false)

  @doc "Monitors a process, unless it is known."
  @spec add(t(), pid(), :scheduled | :native) :: t()
  def add(processes, pid, _kind) when is_map_key(processes.members, pid), do: processes

  def add(processes, pid, kind) do
    Process.monitor(pid)
    put_in(processes.members[pid], kind)
  end

  @spec native?(t(), pid()) :: boolean()
  def native?(processes, pid), do: processes.members[pid] != :scheduled

  @spec active?(t(), pid()) :: boolean()
  def active?(processes, pid), do: is_map_key(processes.active, pid)

  @spec wake(t(), pid()) :: t()
  def wake(processes, pid) when is_map_key(processes.members, pid) and node(pid) == node(),
    do: changed(put_in(processes.active[pid], now()))

  def wake(processes, _pid), do: processes

  @spec park(t(), pid()) :: t()
  def park(processes, pid) do
    processes = processes |> add(pid, :native) |> discover(pid)
    changed(%{processes | active: Map.delete(processes.active, pid)})
  end

  @spec remove(t(), pid()) :: t()
  def remove(%{members: members, active: active} = processes, pid),
    do: changed(%{processes | members: Map.delete(members, pid), active: Map.delete(active, pid)})

  @spec waiting?(t()) :: boolean()
  def waiting?(processes), do: processes.active == %{} or processes.waits != nil

  @doc "Inspects the active processes. Two inspections must agree, because messages may be in flight."
  @spec inspect_active(t()) :: t()
  def inspect_active(processes) do
    waits = Map.new(processes.active, fn {pid, _since} -> {pid, Wait.of(pid)} end)
    busy? = fn {pid, since} -> now() - since < Map.get(@timeouts, waits[pid].kind, 0) end

    if Enum.any?(processes.active, busy?) do
      changed(processes)
    else
      confirmed = if waits == processes.candidate, do: waits

      Enum.reduce(
        Map.keys(waits),
        %{processes | candidate: waits, waits: confirmed},
        &discover(&2, &1)
      )
    end
  end

  @doc "Returns a wait that no operation may end."
  @spec foreign_wait(t()) :: Wait.t() | nil
  def foreign_wait(processes),
    do: Enum.find(Map.values(processes.waits || %{}), &(&1.kind != :join))

  @doc "Returns a wait that has ended although the execution has woken no process."
  @spec ended_wait(t()) :: Wait.t() | nil
  def ended_wait(processes) do
    ended =
      for {pid, wait} <- processes.waits || %{},
          wait.kind not in [:running, :join] and Wait.stack(pid) != wait.stack,
          do: wait

    # If another wait has ended too, a Task.yield has probably got its reply.
    Enum.find(ended, List.first(ended), &(&1.kind != :yield))
  end

  @doc "Whether a wait is the timeout of a task that waits for the execution."
  @spec timeout_of_parked?(t(), Wait.t()) :: boolean()
  def timeout_of_parked?(%{members: members, active: active}, wait) do
    wait.kind == :yield and
      Enum.any?(wait.monitored, &(is_map_key(members, &1) and not is_map_key(active, &1)))
  end

  # Adds the tasks that a process has started.
  defp discover(processes, pid) do
    info =
      (node(pid) == node() && Process.info(pid, [:links, :monitors])) || [links: [], monitors: []]

    for other <- info[:links] ++ Keyword.get_values(info[:monitors], :process),
        not is_map_key(processes.members, other) and started_by?(other, pid),
        reduce: processes,
        do: (processes -> processes |> add(other, :native) |> wake(other))
  end

  defp started_by?(other, pid) when is_pid(other) and node(other) == node() and other != self() do
    case :erlang.process_info(other, [:parent, {:dictionary, :"$callers"}]) do
      [{:parent, parent}, {_key, callers}] -> parent == pid or match?([^pid | _], callers)
      :undefined -> false
    end
  end

  defp started_by?(_other, _pid), do: false

  defp changed(processes), do: %{processes | candidate: nil, waits: nil}
  defp now, do: System.monotonic_time(:millisecond)
end
