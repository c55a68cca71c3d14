defmodule Callboard.Endpoint do
  @moduledoc """
  The HTTP server through which `callboard proxy` runs your actors. Add it to your supervision
  tree, after the processes that the actors use:

      children = [MyApp.Repo, {Callboard.Endpoint, actors: [MyApp.Counter]}]

  It takes the options of `Callboard.Handler.new/1`, and these:

    * `:address` - by default `CALLBOARD_ENDPOINT_ADDRESS`, or `"127.0.0.1:8080"`. A secret is
      required unless the address is on loopback.
    * `:max_body` - a larger request is rejected with 413. The default is 32 MiB.
    * `:max_connections` - further connections wait. The default is 8,192.
    * `:shutdown` - how long running turns may take when the endpoint stops, by default 30,000 ms.
    * `:name` - the name of the process.
  """

  use GenServer
  alias Callboard.{Endpoint.Connection, Env, Handler, HTTP, Milliseconds}

  @limits [max_body: 32 * 1024 * 1024, max_connections: 8_192, shutdown: 30_000]

  @doc "Returns the specification for a supervisor."
  @spec child_spec(keyword()) :: Supervisor.child_spec()
  def child_spec(opts) do
    # terminate/2 enforces :shutdown itself.
    %{
      id: opts[:name] || __MODULE__,
      start: {__MODULE__, :start_link, [opts]},
      shutdown: :infinity
    }
  end

  @doc "Starts the endpoint. Raises `ArgumentError` for an invalid option or actor."
  @spec start_link(keyword()) :: GenServer.on_start()
  def start_link(opts) do
    # A plain script does not start the applications of its libraries.
    if Process.whereis(Callboard.HTTP.Pool) == nil,
      do: {:ok, _started} = Application.ensure_all_started(:callboard)

    Env.validate!(opts, [:actors, :secret, :version, :address, :name | Keyword.keys(@limits)])
    address = Env.setting(opts, :address, "CALLBOARD_ENDPOINT_ADDRESS") || "127.0.0.1:8080"
    secret = Env.setting(opts, :secret, "CALLBOARD_ENDPOINT_SECRET") || :none
    {ip, port} = resolve(address)

    if secret == :none and not loopback?(ip),
      do: raise(ArgumentError, "set CALLBOARD_ENDPOINT_SECRET to listen on #{address}")

    handler = Handler.new([secret: secret] ++ Keyword.take(opts, [:actors, :version]))

    config =
      for {key, default} <- @limits, into: %{handler: handler}, do: {key, opts[key] || default}

    config = Map.update!(config, :shutdown, &shutdown/1)
    GenServer.start_link(__MODULE__, {ip, port, config}, Keyword.take(opts, [:name]))
  end

  @doc "Returns the endpoint's URL, with the port that it listens on."
  @spec url(GenServer.server()) :: String.t()
  def url(endpoint), do: GenServer.call(endpoint, :url)

  @impl true
  def init({ip, port, config}) do
    Process.flag(:trap_exit, true)

    case :gen_tcp.listen(port, HTTP.Socket.options() ++ [ip: ip, reuseaddr: true, backlog: 1024]) do
      {:ok, listener} ->
        {:ok,
         accept(%{listener: listener, config: config, acceptor: nil, children: MapSet.new()})}

      {:error, reason} ->
        {:stop, "cannot listen on #{format({ip, port})}: #{:inet.format_error(reason)}"}
    end
  end

  @impl true
  def handle_call(:url, _from, state) do
    {:ok, address} = :inet.sockname(state.listener)
    {:reply, "http://" <> format(address), state}
  end

  @impl true
  def handle_info(:accepted, state), do: {:noreply, accept(%{state | acceptor: nil})}

  def handle_info({:EXIT, pid, reason}, state) do
    state = %{state | children: MapSet.delete(state.children, pid)}

    if pid == state.acceptor,
      do: {:stop, {:accept, reason}, state},
      else: {:noreply, accept(state)}
  end

  def handle_info(_other, state), do: {:noreply, state}

  @impl true
  def terminate(_reason, state) do
    :gen_tcp.close(state.listener)
    Enum.each(state.children, &send(&1, :drain))
    deadline = HTTP.deadline(state.config.shutdown)

    for pid <- state.children do
      receive do
        {:EXIT, ^pid, _reason} -> :ok
      after
        HTTP.remaining(deadline) -> Process.exit(pid, :kill)
      end
    end
  end

  # One process at a time waits for a connection, and then serves it.
  defp accept(state) do
    if state.acceptor == nil and MapSet.size(state.children) < state.config.max_connections do
      pid = spawn_link(Connection, :accept, [self(), state.listener, state.config])
      %{state | acceptor: pid, children: MapSet.put(state.children, pid)}
    else
      state
    end
  end

  defp shutdown(time) when time in [0, :infinity], do: time
  defp shutdown(time), do: Milliseconds.timeout!(max(Milliseconds.of!(time, :shutdown), 1))

  defp resolve(address) do
    with {:ok, %URI{host: host, port: port}} when port in 0..65_535 <- URI.new("//#{address}"),
         name = to_charlist(host),
         {:ok, ip} <-
           with({:error, _} <- :inet.parse_address(name), do: :inet.getaddr(name, :inet)) do
      {ip, port}
    else
      _error ->
        raise ArgumentError, "the endpoint address must be HOST:PORT, got: #{inspect(address)}"
    end
  end

  defp loopback?(ip), do: match?({127, _, _, _}, ip) or ip == {0, 0, 0, 0, 0, 0, 0, 1}
  defp format({ip, port}), do: HTTP.authority(%{host: to_string(:inet.ntoa(ip)), port: port})
end
