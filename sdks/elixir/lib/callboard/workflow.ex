defmodule Callboard.Workflow do
  @moduledoc """
  A behaviour for workflows: functions that survive crashes and deploys, and can wait for weeks.
  List the module in `:actors`, and start it with `Callboard.Run`.

  Each operation needs a name that is unique within the run, and raises `Callboard.Error` if it
  fails. Times are in milliseconds, or are a `Duration`. `wf.id` is the run's id. For parallel work,
  see `Callboard.Workflow.Branch`.

  ## Options

    * `:name` (required) - the name under which the runs are stored.
    * `:input`, `:result` - each a `t:Callboard.Struct.type/0`.
    * `:signals` - the names of the accepted signals. By default, a run accepts any signal.
    * `:retention` - how long a finished run is kept, by default 30 days.
    * `:tool`, `:call_history` - as for an action and a type of `Callboard.Actor`.
  """

  alias Callboard.{Definition, JSON, Milliseconds, Request, ResumableStream, StreamWriter}
  alias Callboard.Workflow.{Arguments, Attempt, Captured, Checkpoint, Execution}
  alias Callboard.Workflow.{Outcome, Race, SharedState, StepResult, Undo, UntypedValue}

  @shutdown 5_000
  @status_bytes_max 16 * 1024

  # The callback URL is a credential.
  @derive {Inspect, except: [:callback_url]}
  defstruct [
    :id,
    :execution,
    :callback_url,
    :input_type,
    :value_bytes_max,
    :current_proxy?,
    prefix: "",
    shielded: false
  ]

  @type t :: %__MODULE__{id: String.t(), prefix: String.t()}
  @type name :: String.t() | atom()
  @typedoc "`:checkpoint` is from `heartbeat!/1`. In an undo, `:step_key` is its step's idempotency key."
  @type attempt :: %{
          optional(:step_key) => String.t() | nil,
          number: pos_integer(),
          idempotency_key: String.t(),
          checkpoint: term()
        }

  @doc """
  Returns the result, `{:ok, result}` or `{:error, reason}`. A `Callboard.Error` fails the run,
  and any other error blocks it.
  """
  @callback run(t(), input :: term()) :: term()

  defmacro __using__(opts) do
    quote do
      @behaviour Callboard.Workflow
      @before_compile Callboard.Workflow.NativeValues

      @doc false
      def __callboard_actor__, do: [workflow: true] ++ unquote(opts)
    end
  end

  @doc """
  Runs `body` in a new process, and stores its result. `body` returns the same forms as `c:run/2`.
  An aborted attempt receives the exit signal `:shutdown`.

    * `:args` - the arguments of `body`, before the optional attempt. A replay that computes other
      arguments blocks the run.
    * `:shutdown` - when an aborted attempt that traps exits is killed: after 5 seconds by default,
      or `:infinity`.
    * `:as` - the `t:Callboard.Struct.type/0` of the result.
    * `:undo` - the compensation. Its optional arguments are the result or `nil`, and the attempt.
      It is retried if it raises, or returns `:error` or a tuple that starts with `:error`.
    * `:retry` - with `:attempts_max`, `:pause`, `:pause_max` and `:reasons`.
    * `:timeout`, `:limit` - for each attempt; see `limit!/3`.
  """
  @spec step!(t(), name(), function(), keyword()) :: term()
  def step!(wf, name, body, opts \\ []) when is_function(body) do
    {own, settings} = Keyword.split(opts, [:as, :undo, :args, :shutdown])
    args = own[:args] || []

    is_function(body, length(args)) or is_function(body, length(args) + 1) or
      raise ArgumentError,
            "the function of a step must take its :args, and optionally the attempt"

    step = Definition.manifest(settings, [:retry, :timeout, :limit])
    step = if own[:args], do: Map.put(step, :arguments, Arguments.digest!(args)), else: step
    step = Map.merge(step, Captured.describe(body))
    undo = own[:undo] && (&undo_step(wf, &1, own))
    full_name = "#{wf.prefix}#{name}"
    SharedState.check(wf, full_name, body)
    label = "the step #{inspect(full_name)} of the run #{inspect(wf.id)}"

    run = fn attempt ->
      label = "#{label} (attempt #{attempt.number})"
      attempt = update_in(attempt.checkpoint, &Checkpoint.restore(wf, full_name, &1))
      StreamWriter.enter_step(wf.callback_url, full_name)

      Outcome.report(
        fn -> run_body(wf, full_name, body, args ++ [attempt], own[:as]) end,
        label,
        own[:as],
        wf.value_bytes_max
      )
    end

    response =
      request!(wf, name, %{step: step},
        body: run,
        undo: undo,
        shutdown: shutdown!(own[:shutdown])
      )

    StepResult.restore!(wf, :step, full_name, response["value"], own[:as])
  end

  @doc """
  Records the progress of the calling step, in at most 16 KiB. The next attempt receives the same
  term as `attempt.checkpoint`.
  """
  @spec heartbeat!(term()) :: :ok
  defdelegate heartbeat!(checkpoint), to: Attempt

  @doc "Waits for a duration."
  @spec sleep!(t(), name(), integer() | Duration.t()) :: :ok
  def sleep!(wf, name, time), do: wait!(wf, name, %{sleep: %{duration_ms: duration!(time)}})

  @doc "Waits until a time."
  @spec sleep_until!(t(), name(), DateTime.t()) :: :ok
  def sleep_until!(wf, name, time),
    do: wait!(wf, name, %{sleep: %{until_ms: Milliseconds.due!(at: time).due_at_ms}})

  @doc "Stores the current time, and returns the same time in every replay."
  @spec now!(t(), name()) :: DateTime.t()
  def now!(wf, name),
    do: DateTime.from_unix!(request!(wf, name, %{sleep: %{}})["ended_at_ms"], :millisecond)

  @doc "Waits for a signal, with the options `:timeout` and `:as`. Use a scope to wait again."
  @spec signal!(t(), name(), keyword()) :: {:ok, term()} | :timeout
  def signal!(wf, name, opts \\ []) do
    with {:ok, value, _sender} <- signal_with_sender!(wf, name, opts), do: {:ok, value}
  end

  @doc "Like `signal!/3`, but also returns the sender's principal, or `nil` without authentication."
  @spec signal_with_sender!(t(), name(), keyword()) :: {:ok, term(), String.t() | nil} | :timeout
  def signal_with_sender!(wf, name, opts \\ []) do
    opts = Keyword.validate!(opts, [:timeout, :as])
    timeout = if opts[:timeout] not in [nil, :infinity], do: duration!(opts[:timeout])
    # A process reads its own wait, also after it has lost a race.
    wait = %{signal: to_string(name), timeout_ms: timeout, may_follow_loser: false}
    response = request!(wf, name, %{signal: wait})
    sender = if response["sender"] != "", do: response["sender"]

    if response["timed_out"],
      do: :timeout,
      else:
        {:ok, StepResult.restore!(wf, :signal, wait.signal, response["value"], opts[:as]), sender}
  end

  @doc """
  Calls an actor, and returns its reply. A durable actor applies the call exactly once.

    * `:undo` - a function of the reply or `nil`, which returns the compensating `{actor, request}`,
      or `nil` if there is nothing to undo.
    * `:as`, `:metadata`, `:system` - see `Callboard.call/3`.
  """
  @spec call!(t(), name(), Callboard.actor(), Callboard.request(), keyword()) :: term()
  def call!(wf, name, actor, request, opts \\ []) do
    opts = Request.with_reply_type(opts, actor, request)
    send_call!(wf, name, :call, Request.new(actor, request), opts)
  end

  @doc "Calls an actor without waiting. The options are `:metadata` and `:system`."
  @spec cast!(t(), name(), Callboard.actor(), Callboard.request(), keyword()) :: :ok
  def cast!(wf, name, actor, request, opts \\ []) do
    opts = Keyword.validate!(opts, [:metadata, :system])
    send_call!(wf, name, :tell, Request.new(actor, request), opts)
    :ok
  end

  @doc """
  Ends a stream after the last step that writes to it with `Callboard.StreamWriter`. The option
  `:error` is a text, which marks the stream as failed.
  """
  @spec end_stream!(t(), name(), ResumableStream.stream(), keyword()) :: :ok
  def end_stream!(wf, name, stream, opts \\ []) do
    {argument, opts} = Request.take_fields(opts, [:error])
    cast!(wf, name, stream, {:end, argument}, opts)
  end

  @doc "Starts a child run, and returns its result. It takes `:id` and the options of `call!/5`."
  @spec child!(t(), name(), module() | String.t(), term(), keyword()) :: term()
  def child!(wf, name, workflow, input, opts \\ []) do
    {id, opts} = Keyword.pop(opts, :id)
    child = %{type: Definition.name(workflow), key: id, argument: JSON.dump!(input, "input")}
    subject = "the input of the child #{child.type}"
    # The types of another application's workflow are unknown.
    if is_atom(workflow),
      do: UntypedValue.check(wf, subject, input, Definition.input_type(workflow))

    opts = Request.with_reply_type(opts, workflow, :result)
    opts = if is_atom(workflow), do: UntypedValue.mark_child(opts), else: opts
    send_call!(wf, name, :child, child, opts, foreign?: is_binary(workflow))
  end

  @doc """
  Runs named functions concurrently, each with its own handle. Returns the name and the value of
  the first that ends, and stops the operations of the others.
  """
  @spec race!(t(), name(), Enumerable.t({name(), (t() -> term())})) :: {name(), term()}
  def race!(wf, name, branches) do
    branches =
      for {branch, fun} <- branches, do: {branch, scope(wf, "#{name}/#{branch}"), fun}

    Race.run!(wf, branches, &request!(wf, name, %{race_branch: &1})["winner"])
  end

  @doc """
  Waits for a permit, which the run holds until it releases it, ends or restarts. A limit has a
  `:key`, and as needed `:concurrency`, `:rate`, `:period` and the name of a `:workflow`.
  """
  @spec limit!(t(), name(), keyword()) :: :ok
  def limit!(wf, name, limit),
    do: wait!(wf, name, %{permit: Definition.manifest([limit: limit], [:limit]).limit})

  @doc "Returns the permit of the earlier `limit!/3` with this name."
  @spec release!(t(), name()) :: :ok
  def release!(wf, name), do: Execution.notify!(wf, %{name: "#{wf.prefix}#{name}", release: %{}})

  @doc "Sets the custom status that callers read and watch, in at most 16 KiB. `nil` clears it."
  @spec set_status!(t(), term()) :: :ok
  def set_status!(wf, nil), do: Execution.notify!(wf, %{custom_status: %{}})

  def set_status!(wf, status) do
    value = Outcome.dump!(status, "custom status", :message, @status_bytes_max)
    Execution.notify!(wf, %{custom_status: %{value: value}})
  end

  @doc "Returns `false` for a run that passed this point before the code had this call."
  @spec patched?(t(), name()) :: boolean()
  def patched?(wf, name) do
    key = {"#{wf.prefix}#{name}", wf.shielded}
    Execution.once!(wf, key, fn -> request!(wf, name, %{patch: %{}})["patched"] end)
  end

  @doc "Starts the function again with a new input and an empty journal. It does not return."
  @spec restart!(t(), term()) :: :ok
  def restart!(wf, input) do
    json = Outcome.dump!(input, "input", :message, wf.value_bytes_max)
    UntypedValue.check(wf, "the input of the restart", input, wf.input_type)
    wait!(%{wf | prefix: ""}, "", %{restart: %{argument: json}})
  end

  @doc "Returns a handle that prefixes the names of its operations."
  @spec scope(t(), name()) :: t()
  def scope(wf, name), do: %{wf | prefix: "#{wf.prefix}#{name}/"}

  @doc "Returns a handle whose operations also run after the run was cancelled."
  @spec shielded(t()) :: t()
  def shielded(wf), do: %{wf | shielded: true}

  defp send_call!(wf, name, kind, call, opts, request_opts \\ []) do
    opts = Keyword.validate!(opts, [:as, :undo, :metadata, :system])
    Outcome.check_size!(call[:argument], "argument", wf.value_bytes_max)
    metadata = Request.metadata(opts[:metadata], "metadata")
    call = Map.merge(call, %{system: opts[:system], metadata: metadata})
    undo = opts[:undo] && (&undo_call(wf, &1, opts))
    response = request!(wf, name, %{kind => call}, [undo: undo] ++ request_opts)
    StepResult.restore!(wf, kind, "#{wf.prefix}#{name}", response["value"], opts[:as])
  end

  defp undo_call(wf, order, opts) do
    wf = %{wf | prefix: ""}

    case Undo.check_call!(invoke(opts[:undo], [result!(order, opts[:as])]), order["of"]) do
      {actor, request} -> call!(wf, order["name"], actor, request, Keyword.take(opts, [:system]))
      nil -> step!(wf, order["name"], fn -> nil end)
    end
  end

  defp undo_step(wf, order, opts) do
    # Only the undo receives the result of a step that has ended after it was stopped.
    StepResult.check_stored(wf, order["of"], order["value"], opts[:as])

    step!(%{wf | prefix: ""}, order["name"], fn attempt ->
      key = if order["idempotency_key"] != "", do: order["idempotency_key"]
      attempt = Map.put(attempt, :step_key, key)
      Undo.check_step!(invoke(opts[:undo], [result!(order, opts[:as]), attempt]))
      nil
    end)
  end

  defp run_body(wf, name, body, arguments, type) do
    value = Outcome.unwrap!(invoke(body, arguments))
    UntypedValue.check(wf, "the result of the step #{inspect(name)}", value, type)
    StreamWriter.close_all!()
    {:ok, value}
  end

  # Passes as many of the arguments as the function takes.
  defp invoke(fun, arguments) do
    {:arity, arity} = Function.info(fun, :arity)
    apply(fun, Enum.take(arguments, arity))
  end

  defp wait!(wf, name, fields) do
    request!(wf, name, fields)
    :ok
  end

  defp request!(wf, name, fields, opts \\ []) do
    fields = Map.merge(fields, %{name: "#{wf.prefix}#{name}", shielded: wf.shielded})
    Execution.request!(wf, fields, opts)
  end

  defp result!(order, type),
    do: if(order["completed"], do: JSON.load!(order["value"], "result", type || :any))

  defp shutdown!(:infinity), do: :infinity
  defp shutdown!(time), do: duration!(time || @shutdown)

  defp duration!(time), do: Milliseconds.due!(delay: time).delay_ms
end
