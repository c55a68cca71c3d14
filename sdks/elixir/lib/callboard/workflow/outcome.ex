defmodule Callboard.Workflow.Outcome do
  @moduledoc false
  # Captures how a workflow function, a step or a branch ended, and converts it for the proxy.

  alias Callboard.{Error, JSON, Turn}
  alias Callboard.Workflow.Cause

  @stops ~w(OPERATION_STOPPED RUN_CANCELLED BRANCH_CANCELLED)

  @type raised :: {:error | :exit | :throw, term(), Exception.stacktrace()}
  @type t :: {:ok, term()} | raised()

  @spec capture((-> term())) :: t()
  def capture(fun) do
    {:ok, fun.()}
  catch
    kind, reason -> {kind, reason, __STACKTRACE__}
  end

  @spec resume!(t()) :: term()
  def resume!({:ok, value}), do: value
  def resume!({kind, reason, stack}), do: :erlang.raise(kind, reason, stack)

  @spec unwrap!(term()) :: term()
  def unwrap!({:ok, value}), do: value
  def unwrap!({:error, error}) when is_exception(error), do: raise(error)
  def unwrap!({:error, reason}), do: :erlang.error({:error, reason})
  def unwrap!(value), do: value

  @doc "Like `unwrap!/1`, for the function of a workflow. Callers see only a message's first line."
  @spec unwrap_result!(term()) :: term()
  def unwrap_result!({:error, reason}) when not is_exception(reason) do
    raise "run/2 returned {:error, reason} with a reason that is not a Callboard.Error; to fail " <>
            "the run, return {:error, Callboard.Error.new(reason, message)} or raise that error" <>
            "\nthe reason is #{inspect(reason)}"
  end

  def unwrap_result!(value), do: unwrap!(value)

  @doc "Runs the body of a step, and returns its report. `label` names the attempt in the log."
  @spec report((-> term()), String.t(), term(), pos_integer()) :: map()
  def report(body, label, type, limit) do
    case capture(fn -> unwrap!(body.()) end) do
      {:ok, value} ->
        %{value: dump!(value, "result", type, limit)}

      raised ->
        {kind, error} = error(raised)
        if kind == :exception, do: Turn.log_exception(label, error)
        %{error: error, error_class: error_class(raised)}
    end
  rescue
    error -> %{invalid_result: Exception.message(error)}
  end

  @spec error(raised()) :: {:failure | :exception, map()}
  def error(raised) do
    case origin(raised) do
      {:error, %Error{} = error, _stack} ->
        {:failure, Error.to_proxy(error)}

      {kind, reason, stack} ->
        {:exception, Turn.exception(kind, reason, stack, "workflows describe -o json").error}
    end
  end

  @spec error_class(raised()) :: String.t() | nil
  def error_class(raised) do
    case origin(raised) do
      {:error, %Error{cause: cause}, _stack} -> Cause.dump(cause)
      {:error, {:error, reason}, _stack} -> Cause.dump(reason)
      {:error, reason, stack} -> Cause.dump(Exception.normalize(:error, reason, stack))
      {_kind, reason, _stack} -> if is_exception(reason), do: Cause.dump(reason)
    end
  end

  @doc "Returns the class and the stack of an error, unless it is deliberate or an operation's."
  @spec bug(t()) :: {String.t(), Exception.stacktrace()} | nil
  def bug(outcome) do
    case origin(outcome) do
      {:ok, _value} -> nil
      {:error, %Error{}, _stack} -> nil
      {:exit, reason, _stack} when reason in [:normal, :shutdown, :killed] -> nil
      {:error, reason, stack} -> {class(Exception.normalize(:error, reason, stack)), stack}
      {kind, _reason, stack} -> {"an uncaught #{kind}", stack}
    end
  end

  @doc "Returns a deliberate error or an operation's, unless a stop or a cancellation has caused it."
  @spec failure(t()) :: Error.t() | nil
  def failure(outcome) do
    case origin(outcome) do
      {:error, %Error{cause: %Error{reason: reason}}, _stack} when reason in @stops -> nil
      {:error, %Error{reason: reason} = error, _stack} when reason not in @stops -> error
      _other -> nil
    end
  end

  defp class(%module{}), do: inspect(module)

  # The exit of a linked task, and the exit of Task.await/2.
  defp origin({:exit, {error, stack}, _}) when is_exception(error) and is_list(stack),
    do: {:error, error, stack}

  defp origin({:exit, {reason, {Task, _function, _arguments}}, stack}),
    do: origin({:exit, reason, stack})

  defp origin(raised), do: raised

  @spec dump!(term(), String.t(), term(), pos_integer()) :: term()
  def dump!(value, name, type, limit),
    do: value |> JSON.dump!(name, type || :message) |> check_size!(name, limit)

  @spec check_size!(term(), String.t(), pos_integer()) :: term()
  def check_size!(json, name, limit) do
    size = byte_size(JSON.encode(json))
    size <= limit or raise ArgumentError, "the #{name} has #{size} bytes, the limit is #{limit}"
    json
  end
end
