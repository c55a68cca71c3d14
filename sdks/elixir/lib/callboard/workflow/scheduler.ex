defmodule Callboard.Workflow.Scheduler do
  @moduledoc false
  # The process of one execution. It wakes one process of the function at a time, in the node's
  # order. It also starts attempts and compensations, because their caller may be killed.

  require Logger
  alias Callboard.{Error, Scope}
  alias Callboard.Workflow.{Attempt, Branches, BranchMonitor, Channel, NativeChecks, Outcome}
  alias Callboard.Workflow.{ClientCalls, Processes, UnreadErrors, Wait}

  # How often active processes are inspected while a response waits for them, and otherwise.
  @urgent_interval 1
  @background_interval 10
  # The time that a process which is neither linked nor monitored gets for its first request.
  @idle_delay 100
  # A cancelled branch that ignores more errors than this would never let another process continue.
  @refusals_max 1_000

  # `:pending` has the operation of each process that waits for one. `:foreign` is the foreign wait
  # that has ended since the last outcome. `:races` has each process's latest `Branch.await_first`.
  # `:interrupted` has the callers whose operations a cancellation has failed before their response.
  defstruct [
    :channel,
    :foreign,
    processes: %Processes{},
    branches: %Branches{},
    monitor: %BranchMonitor{},
    errors: %UnreadErrors{},
    responses: :queue.new(),
    pending: %{},
    interrupted: %{},
    races: %{},
    undos: %{},
    shared: %{}
  ]

  @type t :: %__MODULE__{}

  @doc "Returns the result of `main`, or `:suspended`."
  @spec run(Channel.t(), (-> map())) :: map() | :suspended
  def run(channel, main) do
    state = %__MODULE__{channel: Channel.take_idle_checks(channel)}
    loop(start_linked(state, fn -> {:done, main.()} end))
  end

  defp loop(state) do
    receive do
      {:done, result} -> result
      {:response, _request, :suspended} -> :suspended
      message -> loop(handle(message, state))
    after
      timeout(state) ->
        if Processes.waiting?(state.processes),
          do: loop(advance(state)),
          else: loop(update_in(state.processes, &Processes.inspect_active/1))
    end
  end

  defp timeout(state) do
    work? = Branches.ready?(state.branches) or not :queue.is_empty(state.responses)

    case {Processes.waiting?(state.processes), work?} do
      {true, true} -> 0
      {true, false} -> :infinity
      {false, true} -> @urgent_interval
      {false, false} -> @background_interval
    end
  end

  defp advance(state) do
    if Branches.ready?(state.branches) do
      {from, reply, branches} = Branches.pop_ready(state.branches)

      %{state | branches: branches}
      |> NativeChecks.winner(from)
      |> record_join(from, reply)
      |> reply(from, reply)
    else
      # The losers of races still clean up after the function's end.
      state = if state.errors.ended?, do: warn_of_unread(state), else: state
      {{:value, {request, response}}, responses} = :queue.out(state.responses)
      deliver(%{state | responses: responses}, request, response)
    end
  end

  defp handle({:call, {pid, _tag} = from, request}, state) do
    state = state |> NativeChecks.ended_wait() |> NativeChecks.caller(pid)
    call(request, from, update_in(state.processes, &Processes.park(&1, pid)))
  end

  defp handle({:post, request}, state), do: post(state, request)
  defp handle({:warn, reason, message}, state), do: warn(state, [{reason, message}])

  # The exit of a linked process would hide the exception's message from the run's status.
  defp handle({:raise, raised}, _state), do: Outcome.resume!(raised)

  defp handle({:response, request, response}, state) do
    {ordered, channel} = Channel.order(state.channel, request, response)
    %{state | channel: channel, responses: Enum.reduce(ordered, state.responses, &:queue.in/2)}
  end

  defp handle({:idle, number}, state),
    do: update_in(state.responses, &:queue.in({%{}, %{idle: number}}, &1))

  defp handle({:DOWN, _monitor, :process, pid, reason}, state) do
    state =
      state
      |> NativeChecks.ended_wait()
      |> NativeChecks.timeout(pid)
      |> finish(pid, {:exit, reason, []})

    state = update_in(state.processes, &Processes.remove(&1, pid))

    # The descendants of a cancelled branch may still be cleaning up.
    if reason == :normal or Branches.cancelled?(state.branches, pid),
      do: state,
      else: kill(state, Branches.descendants(state.branches, pid))
  end

  defp call({:begin, %{fields: %{shielded: false} = fields}}, {pid, _tag} = from, state)
       when is_map_key(state.branches.cancelled, pid) do
    case Branches.count_refusal(state.branches, pid) do
      {count, branches} when count <= @refusals_max ->
        %{state | branches: branches}
        |> warn(BranchMonitor.refused_clean_up(fields, count))
        |> reply(from, cancelled())

      _endless ->
        kill_with_warning(
          state,
          pid,
          "kept ignoring BRANCH_CANCELLED; let that error end the branch"
        )
    end
  end

  defp call({:begin, %{fields: fields} = request}, {pid, _tag} = from, state) do
    lineage = Branches.lineage(state.branches, pid)
    state = update_in(state.errors, &UnreadErrors.requested(&1, lineage, fields))
    state = check_operation(state, lineage, fields)
    {undo, request} = Map.pop(request, :undo)
    undos = if undo, do: Map.put_new(state.undos, fields.name, undo), else: state.undos

    pending = Map.put(state.pending, pid, %{from: from, fields: fields})
    post(%{state | undos: undos, pending: pending}, Map.put(request, :from, from))
  end

  defp call({:notify, fields}, from, state),
    do: state |> post(%{fields: fields}) |> reply(from, :ok)

  defp call({:async, fun}, {parent, _tag} = from, state) do
    {pid, state} = add_branch(state, fun, parent)
    reply(state, from, pid)
  end

  defp call({:once, key, fun}, from, state) do
    {pid, state} = if pid = state.shared[key], do: {pid, state}, else: add_branch(state, fun, nil)
    reply(put_in(state.shared[key], pid), from, pid)
  end

  defp call({:join, pids}, from, state),
    do: join(update_in(state.errors, &UnreadErrors.collected(&1, pids)), from, pids)

  defp call({:lost, prefixes}, from, state) do
    state = update_in(state.errors, &UnreadErrors.lost_race(&1, Map.keys(prefixes)))
    monitor = BranchMonitor.lost_race(state.monitor, prefixes)

    warnings =
      for {loser, _prefix} <- prefixes,
          pid <- [loser | Branches.descendants(state.branches, loser)],
          warning <- BranchMonitor.outer_handle(monitor, [loser], state.pending[pid][:fields]),
          do: warning

    %{state | monitor: monitor} |> warn(warnings) |> reply(from, :ok)
  end

  defp call({:race, pids}, {pid, tag} = from, state) do
    open? = match?([_, _ | _], pids) and Enum.all?(pids, &Branches.running?(state.branches, &1))
    join(put_in(state.races[pid], %{tag: tag, pids: pids, open?: open?}), from, pids)
  end

  defp call({:ended, outcome}, {pid, _tag}, state) do
    cond do
      not Branches.cancelled?(state.branches, pid) -> finish(state, pid, outcome)
      match?({:ok, _value}, outcome) -> kill(state, [pid])
      # The kill ends the linked tasks. The outcome may be the error of a failed clean-up.
      true -> state |> finish(pid, outcome) |> kill([pid])
    end
  end

  defp call({:cancel, pid, shielded?}, from, state) do
    {pids, branches} = Branches.cancel(state.branches, pid)
    errors = UnreadErrors.lost_race(state.errors, pids)
    state = %{state | branches: Branches.resume(branches, from, :ok), errors: errors}
    Enum.reduce(pids, state, &interrupt(&2, &1, shielded?))
  end

  # The body of an attempt must not start if its process was killed or cancelled.
  defp deliver(state, %{from: {pid, _tag} = from, fields: %{name: name}} = request, %{
         "attempt" => _
       })
       when not is_map_key(state.pending, pid) or is_map_key(state.interrupted, from),
       do: post(state, %{request | fields: %{name: name, report: Attempt.aborted()}})

  defp deliver(state, request, %{"attempt" => attempt}) do
    Attempt.start(state.channel, request, attempt)
    state
  end

  defp deliver(state, request, %{"undo" => order}) do
    undo = state.undos[order["of"]] || raise "the operation #{order["of"]} has no :undo"

    start_linked(state, fn ->
      case Outcome.capture(fn -> undo.(order) end) do
        {:ok, _value} -> {:post, request}
        raised -> {:raise, raised}
      end
    end)
  end

  defp deliver(state, _request, %{"idle_check" => %{"number" => number, "quick" => true}}) do
    # A signal must not go to a process that was just killed, and whose :DOWN is still on its way.
    killed =
      for {pid, %{fields: %{signal: _}}} <- state.pending,
          node(pid) == node(),
          not Process.alive?(pid),
          do: pid

    killed |> Enum.reduce(state, &abandon(&2, &1)) |> post(%{fields: %{idle: %{number: number}}})
  end

  defp deliver(state, _request, %{"idle_check" => %{"number" => number}}) do
    Process.send_after(self(), {:idle, number}, @idle_delay)
    state
  end

  defp deliver(state, _request, %{idle: number}) do
    state = warn_of_unread(state)
    wait = Processes.foreign_wait(state.processes)
    foreign = wait && %{description: Wait.describe(wait), uncertain: wait.kind != :sleep}
    post(state, %{fields: %{idle: %{number: number, foreign_wait: foreign}}})
  end

  defp deliver(state, %{from: from}, _response) when is_map_key(state.interrupted, from),
    do: %{state | interrupted: Map.delete(state.interrupted, from), foreign: nil}

  defp deliver(state, %{from: {pid, _tag} = from, fields: fields}, response) do
    lineage = Branches.lineage(state.branches, pid)
    state = update_in(state.monitor, &BranchMonitor.received(&1, lineage, fields, response))
    reply(%{state | pending: Map.delete(state.pending, pid), foreign: nil}, from, response)
  end

  defp deliver(state, _request, response) do
    if response[:invalid], do: Logger.error("the proxy refused a request: #{response.invalid}")
    state
  end

  defp reply(state, {pid, tag}, reply) do
    send(pid, {tag, reply})
    update_in(state.processes, &Processes.wake(&1, pid))
  end

  defp post(state, request), do: update_in(state.channel, &Channel.post(&1, request))

  # The result of `fun` is a message for this process.
  defp start_linked(state, fun) do
    scheduler = self()

    pid =
      spawn_link(fn ->
        Processes.enter_scheduled()
        send(scheduler, fun.())
      end)

    update_in(state.processes, &(&1 |> Processes.add(pid, :scheduled) |> Processes.wake(pid)))
  end

  defp add_branch(state, fun, parent) do
    scheduler = self()
    function? = state.branches.children == %{}

    {pid, monitor} =
      Scope.spawn_owned(fn ->
        receive do: ({:start, nil} -> :ok)
        Processes.enter_scheduled()
        ClientCalls.enter_branch(scheduler)
        send(scheduler, {:call, {self(), nil}, {:ended, Outcome.capture(fun)}})
        # Linked tasks live on, because a replay must still reach their operations.
        # So does the function's own process, because an undo may use its tables.
        if function? or Process.info(self(), :links) != {:links, []}, do: Process.sleep(:infinity)
      end)

    Process.demonitor(monitor)
    state = update_in(state.processes, &Processes.add(&1, pid, :scheduled))
    {pid, update_in(state.branches, &Branches.add(&1, pid, parent))}
  end

  defp join(state, from, pids) do
    state = update_in(state.monitor, &BranchMonitor.awaited(&1, pids))
    update_in(state.branches, &Branches.join(&1, from, pids))
  end

  # The host fails the operation itself, so a replay does so at the same point.
  defp interrupt(state, pid, shielded?) do
    operation = state.pending[pid]

    cond do
      not (Branches.running?(state.branches, pid) and Branches.started?(state.branches, pid)) ->
        kill(state, [pid])

      Processes.active?(state.processes, pid) ->
        place = Wait.describe(Wait.of(pid))

        kill_with_warning(
          state,
          pid,
          "was waiting outside an operation (#{place}); use operations and Branch.await!"
        )

      operation == nil ->
        update_in(state.branches, &Branches.interrupt_join(&1, pid, cancelled()))

      # A restart cannot be stopped, and a shielded operation is a clean-up.
      operation.fields.name == "" or (operation.fields.shielded and not shielded?) ->
        state

      true ->
        state = abandon(put_in(state.interrupted[operation.from], true), pid)
        {_count, branches} = Branches.count_refusal(state.branches, pid)
        %{state | branches: Branches.ready(branches, operation.from, cancelled())}
    end
  end

  defp kill_with_warning(state, pid, cause) do
    message = "a cancelled branch was killed without its clean-up, because it #{cause}"
    state |> warn([{"STEP_NOT_AWAITED", message}]) |> kill([pid])
  end

  defp kill(state, pids) do
    Enum.reduce(pids, state, fn pid, state ->
      Process.exit(pid, :kill)
      finish(state, pid, {:error, cancelled(), []})
    end)
  end

  defp cancelled, do: Error.new("BRANCH_CANCELLED", "the branch was cancelled", code: :cancelled)

  defp finish(state, pid, outcome) do
    state =
      if Branches.running?(state.branches, pid),
        do: update_in(state.errors, &UnreadErrors.ended(&1, pid, outcome)),
        else: state

    abandon(update_in(state.branches, &Branches.finish(&1, pid, outcome)), pid)
  end

  defp abandon(state, pid) do
    case pop_in(state.pending[pid]) do
      {%{fields: %{name: name} = fields}, state}
      when name != "" and not is_map_key(fields, :race_branch) ->
        state = state |> NativeChecks.abandoned() |> post(%{fields: %{name: name, abandon: %{}}})

        # The permit may already be on its way.
        if is_map_key(fields, :permit) and state.channel.current?,
          do: post(state, %{fields: %{name: name, release: %{}}}),
          else: state

      {_no_operation, state} ->
        state
    end
  end

  defp record_join(state, {pid, tag}, {first, outcome}) do
    case state.races[pid] do
      %{tag: ^tag, pids: pids} ->
        update_in(state.monitor, &BranchMonitor.lost_await(&1, pids -- [first]))

      _await ->
        update_in(state.errors, &UnreadErrors.read(&1, pid, first, outcome))
    end
  end

  defp record_join(state, _from, _other_reply), do: state

  defp check_operation(state, _lineage, fields)
       when is_map_key(fields, :restart) or fields.finish == %{} do
    running? = &Branches.running?(state.branches, &1)
    state |> warn(BranchMonitor.unread_signals(state.monitor, running?)) |> warn_of_unread()
  end

  defp check_operation(state, _lineage, %{finish: _error}), do: warn_of_unread(state)

  defp check_operation(state, lineage, fields) do
    state
    |> warn(BranchMonitor.missed_signal(state.monitor, lineage, fields))
    |> warn(BranchMonitor.outer_handle(state.monitor, lineage, fields))
  end

  defp warn_of_unread(state), do: warn(state, UnreadErrors.warnings(state.errors))

  defp warn(state, warnings) do
    Enum.reduce(warnings, state, fn {reason, message}, state ->
      update_in(state.channel, &Channel.notice(&1, reason, message, false))
    end)
  end
end
