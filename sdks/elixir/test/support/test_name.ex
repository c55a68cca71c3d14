defmodule TestName do
  @moduledoc "Names a test's process, so that actors and workflows can send it messages."

  @doc "ExUnit starts a test without waiting for the exit of the previous one, which has the name."
  @spec register(atom()) :: true
  def register(name) do
    monitor = Process.monitor(name)
    receive do: ({:DOWN, ^monitor, :process, _name, _reason} -> Process.register(self(), name))
  end
end
