defmodule Callboard.HTTP.Pool do
  @moduledoc false
  # Keeps idle connections. A connection in use belongs to its caller, and closes if that dies.

  use GenServer
  alias Callboard.HTTP
  alias Callboard.HTTP.Socket

  @max_idle_per_origin 256
  @idle_timeout 5_000

  @spec start_link(term()) :: GenServer.on_start()
  def start_link(_opts), do: GenServer.start_link(__MODULE__, nil, name: __MODULE__)

  @spec checkout(HTTP.origin()) :: {:ok, Socket.t()} | :none
  def checkout(origin) do
    with {:ok, socket} <- GenServer.call(__MODULE__, {:checkout, origin}, :infinity) do
      # The server may have closed the connection while it was idle.
      if socket.transport.recv(socket.raw, 0, 0) == {:error, :timeout} do
        {:ok, socket}
      else
        Socket.close(socket)
        checkout(origin)
      end
    end
  end

  @spec checkin(HTTP.origin(), Socket.t()) :: term()
  def checkin(origin, socket) do
    with {:ok, socket} <- transfer(socket, Process.whereis(__MODULE__)),
         do: GenServer.cast(__MODULE__, {:checkin, origin, socket})
  end

  @impl true
  def init(nil) do
    # A socket is briefly linked to both owners, so a killed caller could take the pool with it.
    Process.flag(:trap_exit, true)
    :timer.send_interval(@idle_timeout, :sweep)
    {:ok, %{}}
  end

  @impl true
  def handle_call({:checkout, origin}, {caller, _tag}, idle) do
    case idle[origin] do
      [socket | rest] -> {:reply, transfer(socket, caller), %{idle | origin => rest}}
      _empty -> {:reply, :none, idle}
    end
  end

  @impl true
  def handle_cast({:checkin, origin, socket}, idle) do
    socket = %{socket | deadline: HTTP.deadline(@idle_timeout)}
    {kept, surplus} = Enum.split([socket | idle[origin] || []], @max_idle_per_origin)
    Enum.each(surplus, &Socket.close/1)
    {:noreply, Map.put(idle, origin, kept)}
  end

  @impl true
  def handle_info(:sweep, idle) do
    {:noreply, for({origin, [_ | _] = sockets} <- idle, into: %{}, do: {origin, sweep(sockets)})}
  end

  def handle_info(_socket_exit, idle), do: {:noreply, idle}

  defp sweep(sockets) do
    {kept, expired} = Enum.split_with(sockets, &(HTTP.remaining(&1.deadline) > 0))
    Enum.each(expired, &Socket.close/1)
    kept
  end

  defp transfer(socket, pid) do
    if pid && socket.transport.controlling_process(socket.raw, pid) == :ok do
      {:ok, socket}
    else
      Socket.close(socket)
      :none
    end
  end
end
