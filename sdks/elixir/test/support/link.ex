defmodule Link do
  @moduledoc "A TCP relay in front of a node. It reports each connection as `{:link, pid}`."

  @doc "Returns the address. `mode` is `:open`, `:lose_reply`, or `:manual` to wait for `:open`."
  def start(client, mode, ip \\ {127, 0, 0, 1}) do
    {:ok, listener} = :gen_tcp.listen(0, [:binary, ip: ip])
    {:ok, port} = :inet.port(listener)
    accept(listener, self(), hd(client.origins).port, mode)
    "#{:inet.ntoa(ip)}:#{port}"
  end

  defp accept(listener, test, port, mode) do
    spawn(fn ->
      with {:ok, caller} <- :gen_tcp.accept(listener) do
        accept(listener, test, port, mode)
        send(test, {:link, self()})
        if mode == :manual, do: receive(do: (:open -> :ok))
        {:ok, node} = :gen_tcp.connect({127, 0, 0, 1}, port, [:binary])
        relay(caller, node, mode)
      end
    end)
  end

  defp relay(caller, node, mode) do
    receive do
      {:tcp, from, data} when from == caller or mode != :lose_reply ->
        :gen_tcp.send(if(from == caller, do: node, else: caller), data)
        relay(caller, node, mode)

      _cut ->
        :ok
    end
  end
end
