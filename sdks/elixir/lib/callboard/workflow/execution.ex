defmodule Callboard.Workflow.Execution do
  @moduledoc false
  # The interface of the process that runs one call of a workflow function; see `Scheduler`.

  alias Callboard.{Error, Workflow}
  alias Callboard.Workflow.{Attempt, Branch, Cause, Channel, Outcome, Processes, Scheduler}

  @doc "Calls `function`, and returns the turn's result, or `:suspended`."
  @spec run(Workflow.t(), (-> term())) :: map() | :suspended
  def run(wf, function) do
    Scheduler.run(%Channel{url: wf.callback_url, current?: wf.current_proxy?}, fn ->
      finish(wf, Outcome.capture(fn -> Branch.await!(Branch.async(wf, function)) end))
    end)
  end

  @doc """
  Returns the response with an operation's outcome. The options are `:body`, `:shutdown`, `:undo`,
  and `:foreign?` for a child whose code may belong to another application.
  """
  @spec request!(Workflow.t(), map(), keyword()) :: map()
  def request!(wf, fields, opts) do
    {foreign?, opts} = Keyword.pop(opts, :foreign?, false)
    fields = Map.put(fields, :has_undo, opts[:undo] != nil)

    case call(wf, {:begin, Map.new([fields: fields] ++ opts)}) do
      %{invalid: message} ->
        raise ArgumentError, message

      %{"error" => error} = response ->
        {cause, loss} = Cause.load(response["error_class"], foreign?)

        if loss,
          do: warn(wf, "ERROR_NOT_RESTORED", "the error of #{inspect(fields[:name])} #{loss}")

        raise %{Error.from_proxy(error) | cause: cause}

      response ->
        response
    end
  end

  @doc "Sends a request without waiting for its response."
  @spec notify!(Workflow.t(), map()) :: :ok
  def notify!(wf, fields) do
    wf.current_proxy? or
      raise "the proxy cannot release a permit early or set a custom status; upgrade it"

    call(wf, {:notify, fields})
  end

  @doc "Gives the run a warning. It does not wait, so the body of a step can use it too."
  @spec warn(Workflow.t(), String.t(), String.t()) :: :ok
  def warn(wf, reason, message) do
    send(wf.execution, {:warn, reason, message})
    :ok
  end

  @doc "Blocks the run. It waits for the scheduler, so that no later request can overtake it."
  @spec block(Workflow.t(), String.t(), String.t()) :: :ok
  def block(%{current_proxy?: true} = wf, reason, message),
    do: notify!(wf, %{notice: %{reason: reason, message: message, blocks: true}})

  def block(_wf, _reason, _message), do: :ok

  @doc "Runs `fun` once for each key, and gives every caller its outcome."
  @spec once!(Workflow.t(), term(), (-> term())) :: term()
  def once!(wf, key, fun), do: Branch.await!(%Branch{wf: wf, pid: call(wf, {:once, key, fun})})

  @doc "Returns the scheduler's reply, or raises its error. If the execution has ended, the caller is killed."
  @spec call(Workflow.t(), tuple()) :: term()
  def call(wf, request) do
    Attempt.check_outside!()
    tag = Process.monitor(wf.execution)
    send(wf.execution, {:call, {self(), tag}, request})

    receive do
      {^tag, reply} ->
        Process.demonitor(tag, [:flush])
        if is_struct(reply, Error), do: raise(reply), else: reply

      # The function could catch an exit.
      {:DOWN, ^tag, :process, _pid, reason} ->
        # A scheduled process can get here just before it is killed. It has not missed anything.
        if reason == :noproc and wf.current_proxy? and not Processes.caller_scheduled?(),
          do: Channel.callback(wf.callback_url, "/missed", %{name: name(request)})

        Process.exit(self(), :kill)
        Process.sleep(:infinity)
    end
  end

  defp name({:begin, %{fields: %{name: name}}}), do: name
  defp name(_request), do: "a branch"

  defp finish(wf, {:ok, value}) do
    request!(wf, %{finish: %{}}, [])
    %{reply: value}
  end

  defp finish(wf, raised) do
    {kind, error} = Outcome.error(raised)
    request!(wf, %{finish: %{kind => error, error_class: Outcome.error_class(raised)}}, [])
    %{error: error}
  end
end
