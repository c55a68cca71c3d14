defmodule Callboard.Run do
  @moduledoc """
  Starts and controls the runs of a `Callboard.Workflow`. All functions take the options of
  `Callboard.call/3`. An action uses the effects `{:cast, run, {:start, input}}` and
  `{:cast, run, {"signal.NAME", value}}` instead.
  """

  alias Callboard.{Error, HTTP, Milliseconds, Retry}

  @poll_timeout 30_000

  @typedoc "A workflow, as its module or name, and the run's id."
  @type t :: {module() | String.t(), id :: String.t()}

  @doc "Starts a run. A repeated start with the same input changes nothing."
  @spec start(t(), term(), keyword()) :: Callboard.result()
  def start(run, input, opts \\ []), do: Callboard.call(run, {:start, input}, opts)

  @doc "Starts a run, and waits for its result."
  @spec run(t(), term(), keyword()) :: Callboard.result()
  def run(run, input, opts \\ []) do
    with {:ok, _started} <- start(run, input, Keyword.delete(opts, :as)), do: result(run, opts)
  end

  @doc "Waits for the result. The default `:timeout` is `:infinity`, and never affects the run."
  @spec result(t(), keyword()) :: Callboard.result()
  def result(run, opts \\ []) do
    {timeout, opts} = Keyword.pop(opts, :timeout, :infinity)
    timeout = if timeout == :infinity, do: timeout, else: Milliseconds.of!(timeout, :timeout)
    poll(run, HTTP.deadline(timeout), Keyword.delete(opts, :idempotency_key))
  end

  @doc "Returns the reply of the action `status`, as a map with string keys."
  @spec status(t(), keyword()) :: Callboard.result()
  def status(run, opts \\ []), do: read(run, :status, opts)

  @doc "Returns the value of `Callboard.Workflow.set_status!/2`, or `nil`."
  @spec custom_status(t(), keyword()) :: Callboard.result()
  def custom_status(run, opts \\ []),
    do: read(run, "customStatus", Keyword.replace_lazy(opts, :as, &{:optional, &1}))

  @doc """
  Watches a run like `Callboard.watch/4`. Once the run exists, each page has the row
  `%{id: _, status: _, custom_status: _}`. `:as` is the type of the custom status.
  """
  @spec watch_status(t(), keyword()) :: {:ok, pid()} | {:error, Error.t()}
  def watch_status({workflow, id}, opts \\ []) do
    row = {:object, id: :string, status: :string, custom_status: {:optional, opts[:as] || :any}}
    Callboard.watch(workflow, "runStatus", [id: id], Keyword.put(opts, :as, row))
  end

  @doc "Starts a run unless it exists, and sends it a signal. It replies like `start/3`."
  @spec signal_with_start(t(), String.t() | atom(), term(), term(), keyword()) ::
          Callboard.result()
  def signal_with_start(run, name, value, input, opts \\ []),
    do:
      Callboard.call(run, {"signalWithStart", %{signal: name, value: value, input: input}}, opts)

  @doc "Sends a signal, which the run keeps until it waits for it."
  @spec signal(t(), String.t() | atom(), term(), keyword()) :: :ok | {:error, Error.t()}
  def signal(run, name, value \\ nil, opts \\ []) do
    with {:ok, _none} <- Callboard.call(run, {"signal.#{name}", value}, opts), do: :ok
  end

  @doc "Cancels a run, which then compensates. It also takes the option `:reason`."
  @spec cancel(t(), keyword()) :: :ok | {:error, Error.t()}
  def cancel(run, opts \\ []) do
    {argument, opts} = Keyword.split(opts, [:reason])
    with {:ok, _none} <- Callboard.call(run, {:cancel, Map.new(argument)}, opts), do: :ok
  end

  defp read(run, action, opts), do: Retry.read_only(Callboard.call(run, action, opts))

  defp poll(run, deadline, opts) do
    timeout = deadline |> HTTP.remaining() |> min(@poll_timeout) |> max(1)

    with {:error, %Error{kind: :platform, reason: "DEADLINE_EXCEEDED", retry: true}} = late <-
           read(run, :result, [timeout: timeout] ++ opts) do
      if timeout < @poll_timeout, do: late, else: poll(run, deadline, opts)
    end
  end
end
