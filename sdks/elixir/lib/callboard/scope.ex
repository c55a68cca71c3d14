defmodule Callboard.Scope do
  @moduledoc false
  # Ties processes to a turn or a test. Tasks inherit the scope through `$callers`.

  @spec put(Callboard.Context.t() | Callboard.Client.t()) :: term()
  def put(scope), do: Process.put(__MODULE__, scope)

  @spec get() :: Callboard.Context.t() | Callboard.Client.t() | nil
  def get, do: Process.get(__MODULE__) || Enum.find_value(Process.get(:"$callers", []), &of/1)

  defp of(pid) do
    case node(pid) == node() and :erlang.process_info(pid, {:dictionary, __MODULE__}) do
      {_key, %{} = scope} -> scope
      _none -> nil
    end
  end

  @doc "Starts a monitored process that is killed when the caller ends, even if it traps exits."
  @spec spawn_owned((-> term())) :: {pid(), reference()}
  def spawn_owned(fun) do
    owner = self()

    spawn_monitor(fn ->
      worker = self()
      spawn(fn -> watch(owner, worker) end)
      fun.()
    end)
  end

  defp watch(owner, worker) do
    Enum.each([owner, worker], &Process.monitor/1)

    receive do
      {:DOWN, _ref, :process, _pid, _reason} -> Process.exit(worker, :kill)
    end
  end
end
