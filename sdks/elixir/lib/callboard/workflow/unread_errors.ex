defmodule Callboard.Workflow.UnreadErrors do
  @moduledoc false
  # Finds the errors of branches that no await receives. The function may await a branch much later,
  # so a `Callboard.Error` counts only once the function has returned. Any other error is a bug.

  alias Callboard.Workflow.{BranchMonitor, Outcome, Wait}

  # `:collected` has the branches of every await, although `Branch.await_all!` raises only one error.
  # `:caught` has each error that a process has received, unless that error has also ended it.
  # `:cleaning` has the branches that have begun a shielded operation.
  defstruct unread: %{},
            collected: MapSet.new(),
            caught: MapSet.new(),
            losers: MapSet.new(),
            cleaning: MapSet.new(),
            ended?: false,
            returned?: false

  @type t :: %__MODULE__{}

  @spec ended(t(), pid(), Outcome.t()) :: t()
  def ended(errors, pid, outcome) do
    errors = update_in(errors.caught, &MapSet.delete(&1, {pid, outcome}))

    if Outcome.bug(outcome) || Outcome.failure(outcome),
      do: put_in(errors.unread[pid], outcome),
      else: errors
  end

  @doc "Records that an await in `reader` has received the branch's outcome."
  @spec read(t(), pid(), pid(), Outcome.t()) :: t()
  def read(errors, _reader, _pid, {:ok, _value}), do: errors

  def read(errors, reader, pid, outcome) do
    caught = MapSet.put(errors.caught, {reader, outcome})
    %{errors | unread: Map.delete(errors.unread, pid), caught: caught}
  end

  @spec collected(t(), [pid()]) :: t()
  def collected(errors, pids), do: update_in(errors.collected, &Enum.into(pids, &1))

  @doc "Adds the losers of a race, or cancelled branches. They may translate the error that stops them."
  @spec lost_race(t(), [pid()]) :: t()
  def lost_race(errors, pids), do: update_in(errors.losers, &Enum.into(pids, &1))

  @doc "Records a request. `lineage` is its process and that process's ancestors."
  @spec requested(t(), [pid()], map()) :: t()
  def requested(errors, lineage, fields) do
    cond do
      fields[:finish] == %{} or is_map_key(fields, :restart) ->
        %{errors | ended?: true, returned?: true}

      is_map_key(fields, :finish) ->
        %{errors | ended?: true}

      fields[:shielded] ->
        update_in(errors.cleaning, &Enum.into(lineage, &1))

      true ->
        errors
    end
  end

  @doc "Callers see warnings, so these omit the errors' messages."
  @spec warnings(t()) :: [BranchMonitor.warning()]
  def warnings(errors),
    do: for(message <- bugs(errors) ++ failures(errors), do: {"UNREAD_EXCEPTION", message})

  defp bugs(errors) do
    for {_pid, outcome} <- errors.unread, {class, stack} <- List.wrap(Outcome.bug(outcome)) do
      "a branch ended with #{class}#{Wait.place(stack)}, and no Branch.await! has received it"
    end
  end

  defp failures(%{returned?: false}), do: []

  defp failures(errors) do
    caught = MapSet.new(errors.caught, &elem(&1, 1))

    for {pid, outcome} <- errors.unread,
        pid not in errors.collected and outcome not in caught,
        pid not in errors.losers or pid in errors.cleaning,
        error = Outcome.failure(outcome) do
      operation = Map.new(error.metadata)["operation"]
      subject = if operation, do: "the operation #{inspect(operation)}", else: "a branch"

      "#{subject} failed with #{error.reason}, and the function has not read that error; " <>
        "use Branch.await!, or handle the error inside the branch"
    end
  end
end
