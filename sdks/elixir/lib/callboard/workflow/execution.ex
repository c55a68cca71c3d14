defmodule Callboard.Workflow.Execution do
  @moduledoc false
  # The process of one execution. It numbers the requests and delivers the responses in order. It
  # also starts attempts and compensations, because the task that asked for them may be killed.

  require Logger
  alias Callboard.{Error, HTTP, JSON}
  alias Callboard.Workflow.{Attempt, Outcome}

  # The proxy answers within 20 seconds.
  @poll_timeout 60_000

  @doc "Calls `function`, and returns the turn's result, or `:suspended`."
  @spec run(String.t(), (-> term())) :: map() | :suspended
  def run(callback_url, function) do
    execution = self()
    spawn_link(fn -> send(execution, {:done, finish(execution, Outcome.isolate(function))}) end)
    uri = URI.parse(callback_url)
    loop(%{uri: uri, index: 0, sequence: 0, early: %{}, undos: %{}, callers: %{}})
  end

  @doc "Returns the response with an operation's outcome. The options are `:body` and `:undo`."
  @spec request!(pid(), map(), keyword()) :: map()
  def request!(execution, fields, opts) do
    Attempt.check_outside!()
    tag = Process.monitor(execution)
    fields = Map.put(fields, :has_undo, opts[:undo] != nil)
    operation = %{caller: self(), tag: tag, fields: fields, body: opts[:body], monitor: nil}
    send(execution, {:begin, operation, opts[:undo]})

    receive do
      {^tag, response} ->
        Process.demonitor(tag, [:flush])
        if response[:invalid], do: raise(ArgumentError, response.invalid)
        if response["error"], do: raise(Error.from_proxy(response["error"])), else: response

      # The function could catch an exit.
      {:DOWN, ^tag, :process, _pid, _reason} ->
        Process.exit(self(), :kill)
        Process.sleep(:infinity)
    end
  end

  defp finish(execution, {:ok, value}) do
    request!(execution, %{finish: %{}}, [])
    %{reply: value}
  end

  defp finish(execution, raised) do
    {kind, error} = Outcome.error(raised)
    request!(execution, %{finish: %{kind => error}}, [])
    %{error: error}
  end

  defp loop(state) do
    receive do
      {:begin, operation, undo} ->
        name = operation.fields[:name]
        monitor = Process.monitor(operation.caller)
        undos = if undo, do: Map.put_new(state.undos, name, undo), else: state.undos
        callers = Map.put(state.callers, monitor, name)
        loop(post(%{state | undos: undos, callers: callers}, %{operation | monitor: monitor}))

      {:post, operation} ->
        loop(post(state, operation))

      {:response, operation, %{"sequence" => sequence} = response} ->
        loop(deliver_in_order(put_in(state.early[sequence], {operation, response})))

      {:response, operation, %{invalid: _} = response} ->
        loop(deliver(state, operation, response))

      {:response, _operation, :suspended} ->
        :suspended

      {:DOWN, monitor, :process, _caller, _reason} ->
        {name, state} = pop_in(state.callers[monitor])
        loop(post(state, %{fields: %{name: name, abandon: %{}}}))

      {:done, result} ->
        result
    end
  end

  defp deliver_in_order(state) do
    case pop_in(state.early[state.sequence]) do
      {nil, state} ->
        state

      {{operation, response}, state} ->
        deliver_in_order(deliver(%{state | sequence: state.sequence + 1}, operation, response))
    end
  end

  defp deliver(state, %{fields: %{name: name}} = operation, %{"attempt" => attempt}) do
    execution = self()

    # This process is not linked, so that it can stop the attempt after the execution has ended.
    spawn(fn ->
      watch = %{caller: self(), tag: :stop, fields: %{name: name, watch: %{}}}

      report =
        Attempt.run(execution, operation.body, attempt, fn -> send(execution, {:post, watch}) end)

      send(execution, {:post, %{operation | fields: %{name: name, report: report}}})
    end)

    state
  end

  defp deliver(state, operation, %{"undo" => order}) do
    execution = self()
    undo = state.undos[order["of"]] || raise "the operation #{order["of"]} has no :undo"

    spawn_link(fn ->
      undo.(order)
      send(execution, {:post, operation})
    end)

    state
  end

  defp deliver(state, operation, response) do
    if operation[:monitor], do: Process.demonitor(operation.monitor, [:flush])
    if operation[:caller], do: send(operation.caller, {operation.tag, response})
    %{state | callers: Map.delete(state.callers, operation[:monitor])}
  end

  defp post(%{uri: uri, index: index} = state, operation) do
    execution = self()

    spawn_link(fn ->
      send(execution, {:response, operation, poll(uri, index, operation.fields)})
    end)

    %{state | index: index + 1}
  end

  defp poll(uri, index, fields) do
    request = {"POST", uri.path <> "/workflow", [], JSON.encode(Map.put(fields, :index, index))}

    with {:ok, status, _headers, body} <-
           HTTP.request(HTTP.origin(uri), request, HTTP.deadline(@poll_timeout)) do
      case {status, JSON.parse(body)} do
        {200, {:ok, %{"repeat" => true}}} -> poll(uri, index, %{})
        {200, {:ok, %{"sequence" => _} = response}} -> response
        {400, {:ok, %{"error" => %{"message" => message}}}} -> %{invalid: message}
        {410, _body} -> :suspended
        _other -> lost("HTTP status #{status}")
      end
    else
      {:error, reason} -> lost(HTTP.describe(reason))
    end
  end

  defp lost(cause) do
    Logger.error("a workflow's request to the proxy failed (#{cause}); check its --callback-url")
    :suspended
  end
end
