defmodule Callboard.Turn do
  @moduledoc false
  # Runs one turn in its own process, and converts every outcome to the protocol's result.

  require Logger

  alias Callboard.{
    Context,
    Definition,
    Effects,
    Error,
    JSON,
    Scope,
    State,
    StreamWriter,
    Workflow
  }

  alias Callboard.Workflow.{Execution, NativeValues, Outcome, StepResult, UntypedValue}

  @text_limit 8_000

  # The worker's function ends with an exit, which also stops the tasks that are linked to it.
  @dialyzer {:no_return, run: 3}

  @doc "Returns the encoded result. Kills the turn if the caller receives the message `cancel`."
  @spec run(Definition.t() | nil, map(), term()) :: {:ok, binary()} | {:aborted, String.t()}
  def run(type, turn, cancel) do
    tag = make_ref()
    owner = {self(), tag}

    {pid, monitor} =
      Scope.spawn_owned(fn -> exit({:shutdown, {tag, contain(type, turn, owner)}}) end)

    receive do
      {:DOWN, ^monitor, :process, _pid, {:shutdown, {^tag, result}}} ->
        {:ok, result}

      {:DOWN, ^monitor, :process, _pid, reason} ->
        {:ok, crashed(turn, :exit, reason, [])}

      {^tag, :abandon, message} ->
        Logger.error("#{label(turn)} was abandoned, because #{message}")
        abort(pid, monitor, message)

      {^tag, :suspend} ->
        abort(pid, monitor, "the workflow's execution has ended")

      ^cancel ->
        abort(pid, monitor, "the turn was cancelled")
    end
  end

  @doc "Returns the result for an uncaught exception. The CLI's `command` shows its details."
  @spec exception(:error | :exit | :throw, term(), Exception.stacktrace(), String.t()) ::
          %{error: map()}
  def exception(kind, reason, stack, command) do
    message = summary(kind, reason, stack, command)
    error = %Error{kind: :exception, code: :internal, message: message}
    failure(error, Exception.format(kind, reason, stack))
  end

  @doc "Logs the error from `exception/4`."
  @spec log_exception(String.t(), map()) :: :ok
  def log_exception(label, %{"stack_trace" => trace}) do
    # The prefix keeps a caller's text from forging a log line.
    Logger.error(String.replace("#{label} failed\n#{trace}", "\n", "\n  | "))
  end

  defp abort(pid, monitor, message) do
    Process.demonitor(monitor, [:flush])
    Process.exit(pid, :kill)
    {:aborted, message}
  end

  defp contain(type, turn, owner) do
    JSON.encode(execute(type, turn, owner))
  catch
    kind, reason -> crashed(turn, kind, reason, __STACKTRACE__)
  end

  defp execute(%{workflow: %{} = types} = type, %{"execution" => limits} = turn, {owner, tag}) do
    limit = limits["value_bytes_max"]
    wf = %Workflow{id: turn["actor"]["key"], execution: self(), value_bytes_max: limit}

    wf = %{
      wf
      | callback_url: turn["callback_url"],
        input_type: types.argument,
        current_proxy?: is_map_key(limits, "protocol_minor")
    }

    run = fn input ->
      NativeValues.warn(wf, type.module)
      StepResult.check_sent(wf, "the input", turn["argument"], types.argument)
      result = Outcome.unwrap_result!(type.module.run(wf, input))
      json = Outcome.dump!(result, "result", types.reply, limit)
      UntypedValue.check_result(wf, turn, result, types.reply)
      json
    end

    with {:ok, input} <- read_argument(types, turn),
         :suspended <- Execution.run(wf, fn -> run.(input) end) do
      send(owner, {tag, :suspend})
      Process.sleep(:infinity)
    end
  end

  defp execute(type, %{"action" => "$check"} = turn, _owner) when type != nil do
    with {:ok, _state} <- read_state(type, turn, :reject), do: %{}
  end

  defp execute(%{actions: actions} = type, %{"action" => name} = turn, owner)
       when is_map_key(actions, name) do
    action = actions[name]
    ctx = Context.new(turn, owner)
    Scope.put(ctx)
    # An argument or a reply must equal the state's structs, even if its sender has more fields.
    if type.hides_unknown?, do: JSON.drop_unknown_fields()

    with {:ok, old} <- read_state(type, turn, :keep),
         {:ok, argument} <- read_argument(action, turn),
         {:ok, reply, new, effects} <-
           invoke(type.module, action, [{action.name, argument}, ctx, old.value]) do
      result = Effects.put(reply, effects)

      if turn["read_only"],
        do: read_only(result, turn, old.value, new),
        else: Map.merge(result, State.write!(type, old, new))
    end
  end

  defp execute(_type, turn, _owner) do
    message = "this host has no action #{turn["action"]} of the type #{turn["actor"]["type"]}"
    failure(Error.platform(:not_found, "UNKNOWN_ACTION", message))
  end

  defp read_state(type, turn, unknown) do
    {:ok, State.read!(type, turn, unknown)}
  catch
    kind, reason ->
      message = "cannot read the state: #{summary(kind, reason, __STACKTRACE__, "failures")}"
      trace = Exception.format(kind, reason, __STACKTRACE__)
      failure(Error.platform(:internal, "STATE_UNREADABLE", message), trace)
  end

  defp read_argument(action, turn) do
    {:ok, JSON.load!(turn["argument"], "argument", action.argument)}
  rescue
    error in Callboard.ValueError -> invalid_argument(error.message)
  end

  defp invoke(module, %{callback: callback} = action, arguments) do
    with {:ok, reply, state, effects} <-
           returned(apply(module, callback, arguments), action.reply),
         do: {:ok, reply, state, effects ++ StreamWriter.close_all!()}
  rescue
    error in Error ->
      failure(error)

    error in FunctionClauseError ->
      if match?([{^module, ^callback, ^arguments, _location} | _], __STACKTRACE__),
        do: invalid_argument("no clause of #{inspect(module)}.#{callback}/3 matches the call"),
        else: reraise(error, __STACKTRACE__)
  end

  defp returned({:reply, reply, state}, type), do: returned({:reply, reply, state, []}, type)
  defp returned({:noreply, state}, _type), do: {:ok, %{}, state, []}

  defp returned({:noreply, state, effects}, _type) when is_list(effects),
    do: {:ok, %{}, state, effects}

  defp returned({:error, %Error{} = error}, _type), do: failure(error)

  defp returned({:reply, reply, state, effects}, type) when is_list(effects),
    do: {:ok, %{reply: JSON.dump!(reply, "reply", type)}, state, effects}

  defp returned(_other, _type) do
    raise "an action must return {:reply, reply, state} or {:noreply, state}, " <>
            "each with an optional list of effects, or {:error, %Callboard.Error{}}"
  end

  defp read_only(result, turn, old, new) do
    {kept, effects} = Map.split(result, [:reply, :reply_metadata])
    if effects[:pipe] || effects[:forward], do: raise("a read-only action cannot pipe or forward")
    if effects[:log], do: raise("a read-only action cannot append to the log")
    changes = if old === new, do: [], else: [State.changed_path(old, new)]

    for change <- changes ++ Map.keys(effects),
        do: Logger.warning("#{label(turn)} is read-only; discarded #{inspect(change)}")

    kept
  end

  defp invalid_argument(message),
    do: failure(Error.platform(:invalid_argument, "INVALID_ARGUMENT_PAYLOAD", message))

  defp crashed(turn, kind, reason, stack) do
    result = exception(kind, reason, stack, "failures")
    log_exception(label(turn), result.error)
    JSON.encode(result)
  end

  defp failure(error, trace \\ nil),
    do: %{error: Map.put(Error.to_proxy(error), "stack_trace", trace && printable(trace))}

  # Callers receive this line. Exceptions such as MatchError would print the state, so only a
  # literal message is passed on.
  defp summary(:error, reason, stack, command) do
    case Exception.normalize(:error, reason, stack) do
      %{message: text} = error when is_binary(text) and not is_map_key(error, :term) ->
        text |> printable() |> String.split("\n") |> hd()

      %ErlangError{original: {:error, _reason}} ->
        "the code returned {:error, reason}; see `callboard #{command}`"

      %module{} ->
        "uncaught #{inspect(module)}; see `callboard #{command}`"
    end
  end

  defp summary(kind, _reason, _stack, command), do: "uncaught #{kind}; see `callboard #{command}`"

  defp printable(text) do
    text
    |> binary_slice(0, @text_limit)
    |> String.replace_invalid()
    |> String.replace(~r/[^\P{Cc}\n]|[\p{Zl}\p{Zp}]/u, &URI.encode/1)
    |> String.trim_trailing()
  end

  defp label(%{"actor" => actor} = turn) do
    "#{actor["type"]}/#{inspect(actor["key"])} #{turn["action"]} (attempt #{turn["attempt"]})"
  end
end
