defmodule Callboard.Workflow.Wait do
  @moduledoc false
  # Finds out from its stack what a process of a workflow function waits for.

  @libraries ~w(: Callboard.Workflow. Callboard.JSON. Enumerable.)
  @clients [:gen, :io, :file, :prim_inet, :inet, :logger_olp, :erts_internal]

  defstruct [:kind, stack: [], monitored: []]

  @typedoc """
  A `:call` to another process usually ends soon. `:join` is a wait for a task, or an idle server.
  """
  @type t :: %__MODULE__{kind: :running | :call | :join | :yield | :sleep | :receive}

  @doc "A process that has ended counts as running, because its exit may still wake others."
  @spec of(pid()) :: t()
  def of(pid) do
    with [status: :waiting, monitors: monitors] <- Process.info(pid, [:status, :monitors]),
         [{module, function, _arity, _place} | _] = stack <- stack(pid) do
      %__MODULE__{
        kind: kind(module, Atom.to_string(function)),
        stack: stack,
        monitored: Keyword.get_values(monitors, :process)
      }
    else
      _running -> %__MODULE__{kind: :running}
    end
  end

  @spec stack(pid()) :: Exception.stacktrace()
  def stack(pid) do
    case node(pid) == node() and Process.info(pid, :current_stacktrace) do
      {:current_stacktrace, stack} -> stack
      _ended -> []
    end
  end

  @spec describe(t()) :: String.t()
  def describe(wait), do: construct(wait.kind) <> place(wait.stack)

  @doc "Returns the innermost place in the application's code, as the end of a phrase."
  @spec place(Exception.stacktrace()) :: String.t()
  def place(stack) do
    Enum.find_value(stack, "", fn {module, _function, _arity, place} ->
      if not library?(module),
        do: " at #{place[:file]}:#{place[:line]}"
    end)
  end

  defp library?(module) do
    String.starts_with?("#{inspect(module)}.", @libraries) or
      Application.get_application(module) == :elixir
  end

  # The request of a process that waits in Execution is still in the execution's mailbox.
  defp kind(module, _function) when module in [Callboard.Workflow.Execution, :code_server],
    do: :running

  defp kind(module, _function) when module in @clients, do: :call
  defp kind(module, "sleep") when module in [Process, :timer], do: :sleep
  defp kind(Task, "yield" <> _), do: :yield
  defp kind(Task, "shutdown" <> _), do: :call

  defp kind(module, _function) when module in [Task, Task.Supervised, :gen_server, :gen_statem],
    do: :join

  defp kind(_module, _function), do: :receive

  defp construct(:running), do: "a long computation"
  defp construct(:call), do: "a call to another process"
  defp construct(:join), do: "the timeout of a Task"
  defp construct(:yield), do: "Task.yield"
  defp construct(:sleep), do: "Process.sleep"
  defp construct(:receive), do: "receive"
end
