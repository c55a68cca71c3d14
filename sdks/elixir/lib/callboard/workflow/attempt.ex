defmodule Callboard.Workflow.Attempt do
  @moduledoc false
  # Supervises the process of one attempt of a step.

  alias Callboard.Workflow.{Channel, Checkpoint, Outcome}

  @watch_delay 100
  # The least time that a stopped body gets before its report. It suffices unless exits are trapped.
  @stop_timeout_min 20
  @alive_interval 1_000
  @update_tries 10
  @checkpoint_bytes_max 16 * 1024

  @dialyzer {:no_return, start_body: 3}

  @doc "Runs `request.body`, and sends the caller `{:post, request}` for the watch and the report."
  @spec start(Channel.t(), map(), map()) :: pid()
  def start(channel, request, order) do
    scheduler = self()
    url = if channel.current?, do: channel.url
    identity = %{url: url, name: request.fields.name, number: order["number"]}
    # This process is not linked, so that it can stop the attempt after the execution has ended.
    spawn(fn ->
      supervise(scheduler, request, identity, start_body(request.body, identity, order))
    end)
  end

  @doc "Returns the report of an attempt whose body was not started."
  @spec aborted() :: map()
  def aborted, do: exited(:shutdown)

  @doc "Raises inside the body of a step, and inside its tasks."
  @spec check_outside!() :: nil
  def check_outside! do
    if current(),
      do: raise("an operation cannot run inside a step, because a replay skips the step's body")
  end

  @spec heartbeat!(term()) :: :ok
  def heartbeat!(checkpoint) do
    identity = current() || raise "only the body of a step and its tasks can send a heartbeat"

    json = Outcome.check_size!(Checkpoint.dump!(checkpoint), "checkpoint", @checkpoint_bytes_max)
    update(identity, %{checkpoint: json})
    :ok
  end

  defp current do
    Enum.find_value([self() | Process.get(:"$callers", [])], fn pid ->
      case node(pid) == node() and :erlang.process_info(pid, {:dictionary, __MODULE__}) do
        {_key, %{} = identity} -> identity
        _none -> nil
      end
    end)
  end

  defp start_body(body, identity, order) do
    checkpoint = Checkpoint.load!(order["checkpoint"])

    attempt = %{
      number: order["number"],
      idempotency_key: order["idempotency_key"],
      checkpoint: checkpoint
    }

    {pid, _monitor} =
      spawn_monitor(fn ->
        Process.put(__MODULE__, identity)
        exit({:shutdown, {__MODULE__, body.(attempt)}})
      end)

    pid
  end

  defp supervise(scheduler, request, %{name: name} = identity, pid) do
    Process.monitor(scheduler)

    event =
      with :timeout <- await_event(pid, @watch_delay) do
        send(scheduler, {:post, %{from: {self(), :stop}, fields: %{name: name, watch: %{}}}})
        await_event(pid, :infinity)
      end

    report = with {:stop, timeout} <- event, do: stop(pid, timeout, request.shutdown)
    send(scheduler, {:post, %{request | fields: %{name: name, report: report}}})
    if report[:running], do: report_late(pid, identity)
  end

  defp await_event(pid, timeout) do
    receive do
      {:DOWN, _, :process, ^pid, reason} -> exited(reason)
      {:DOWN, _, :process, _scheduler, _reason} -> {:stop, 0}
      {:stop, %{"stop_within_ms" => ms}} -> {:stop, ms}
    after
      timeout -> :timeout
    end
  end

  defp stop(pid, timeout, shutdown) do
    Process.exit(pid, :shutdown)
    if shutdown != :infinity, do: :timer.kill_after(shutdown, pid)

    receive do
      {:DOWN, _, :process, ^pid, reason} -> exited(reason)
    after
      max(timeout, @stop_timeout_min) -> %{running: true}
    end
  end

  # The step's undo and its next attempt wait for this report.
  defp report_late(pid, identity) do
    receive do
      {:DOWN, _, :process, ^pid, reason} -> insist(identity, %{report: late_report(reason)})
    after
      @alive_interval ->
        with {200, _body} <- insist(identity, %{}), do: report_late(pid, identity)
    end
  end

  # The abort has probably caused an error, so the step must run again instead of failing.
  defp late_report(reason), do: with(%{error: _} <- exited(reason), do: %{unfinished: true})

  defp insist(identity, fields, tries \\ @update_tries) do
    with {status, _body} when status not in [200, 400, 410] and tries > 1 <-
           update(identity, fields) do
      Process.sleep(@alive_interval)
      insist(identity, fields, tries - 1)
    end
  end

  defp update(identity, fields) do
    {url, identity} = Map.pop!(identity, :url)
    url && Channel.callback(url, "/attempt", Map.merge(identity, fields))
  end

  defp exited({:shutdown, {__MODULE__, report}}), do: report

  defp exited(reason) do
    raised = {:exit, reason, []}
    %{error: elem(Outcome.error(raised), 1), error_class: Outcome.error_class(raised)}
  end
end
