defmodule Callboard.Test do
  @moduledoc """
  Runs actors on a real, temporary node. The binary is `$CALLBOARD`, or `callboard` on the PATH.

      setup do
        kit = start_supervised!({Callboard.Test, actors: [Counter]})
        Callboard.Test.connect(kit)
      end

  Each kit has its own node, so tests can be `async`. To share a node among the tests of a module,
  start it in `setup_all`, and connect in `setup`.
  """

  use GenServer, restart: :temporary
  alias Callboard.{Client, Definition, Endpoint, Env, Gateway, HTTP, JSON, Milliseconds, Scope}

  @start_timeout 60_000
  @advance_timeout 250_000
  @poll_interval 20

  @doc """
  Starts a node and an endpoint for `:actors`, and waits until the types are registered. With
  `always_replay: true`, the node replays each workflow after every operation.
  """
  @spec start_link(keyword()) :: GenServer.on_start()
  def start_link(opts),
    do: GenServer.start_link(__MODULE__, Keyword.validate!(opts, [:actors, :always_replay]))

  @doc "Makes the calling process and its tasks use the kit's node by default."
  @spec connect(GenServer.server()) :: :ok
  def connect(kit) do
    Scope.put(client(kit))
    :ok
  end

  @doc "Returns a client of the kit's node, for the option `:client`."
  @spec client(GenServer.server()) :: Client.t()
  def client(kit), do: GenServer.call(kit, :client)

  @doc """
  Moves the node's clock forward, and waits for the timers and casts that become due.
  With 0 milliseconds, it only waits for pending side effects.
  """
  @spec advance(GenServer.server(), non_neg_integer() | Duration.t()) :: :ok
  def advance(kit, time) do
    request = {"POST", "/clock/advance", [], JSON.encode(%{ms: Milliseconds.of!(time, :time)})}

    case HTTP.request(GenServer.call(kit, :admin), request, HTTP.deadline(@advance_timeout)) do
      {:ok, 200, _headers, _body} -> :ok
      {:ok, _status, _headers, body} -> raise "cannot advance the clock: #{body}"
      {:error, reason} -> raise "cannot advance the clock: #{HTTP.describe(reason)}"
    end
  end

  @impl true
  def init(opts) do
    {always_replay?, opts} = Keyword.pop(opts, :always_replay)
    secret = Base.encode16(:crypto.strong_rand_bytes(16))

    {:ok, endpoint} =
      Endpoint.start_link([address: "127.0.0.1:0", secret: secret, shutdown: 0] ++ opts)

    port = open(Endpoint.url(endpoint), secret, always_replay?)
    node = read_addresses(port, "")
    client = Client.new(server: node["address"], token: nil, ca: nil, cert: nil, cert_key: nil)
    deadline = HTTP.deadline(@start_timeout)

    for actor <- opts[:actors],
        do: await_type(port, hd(client.origins), Definition.name(actor), deadline)

    {:ok, %{client: client, admin: HTTP.origin(URI.parse("http://" <> node["adminAddress"]))}}
  end

  @impl true
  def handle_call(field, _from, state), do: {:reply, Map.fetch!(state, field), state}

  @impl true
  def handle_info({_port, {:exit_status, status}}, state), do: {:stop, exited(status), state}
  def handle_info(_output, state), do: {:noreply, state}

  # When this process ends, `cat` reaches the end of its input, and the node stops.
  defp open(url, secret, always_replay?) do
    name = Env.setting([], :binary, "CALLBOARD") || "callboard"

    binary =
      System.find_executable(if name =~ "/", do: Path.expand(name), else: name) ||
        raise "cannot find #{name}; put callboard on the PATH, or set CALLBOARD to its path"

    unset =
      for {"CALLBOARD_" <> _ = key, _} <- System.get_env(), into: %{}, do: {~c"#{key}", false}

    env = Map.put(unset, ~c"CALLBOARD_ENDPOINT_SECRET", ~c"#{secret}")
    replay = if always_replay?, do: ~c"true", else: false
    env = Map.to_list(Map.put(env, ~c"CALLBOARD__WORKFLOWS__ALWAYS_REPLAY", replay))
    args = ~w(dev --ephemeral --port 0 --admin-port 0 --output json -q --proxy #{url} -- cat)
    Port.open({:spawn_executable, binary}, [:binary, :exit_status, args: args, env: env])
  end

  defp read_addresses(port, output) do
    receive do
      {^port, {:data, data}} ->
        case JSON.parse(output <> data) do
          {:ok, %{"address" => _} = node} -> node
          _incomplete -> read_addresses(port, output <> data)
        end

      {^port, {:exit_status, status}} ->
        raise exited(status)
    after
      @start_timeout -> raise "callboard dev did not start within #{@start_timeout} ms"
    end
  end

  defp await_type(port, origin, name, deadline) do
    response =
      HTTP.request(origin, {"GET", "/v1/default/#{URI.encode(name)}/probe", [], ""}, deadline)

    with {:error, %{reason: reason}} when reason in ~w(UNKNOWN_TYPE CONNECTION_LOST) <-
           Gateway.result(response, origin) do
      if HTTP.remaining(deadline) == 0,
        do: raise("#{name} was not registered; run it with `callboard dev` to see why")

      receive do
        {^port, {:exit_status, status}} -> raise exited(status)
      after
        @poll_interval -> await_type(port, origin, name, deadline)
      end
    end
  end

  defp exited(status), do: "callboard dev exited with status #{status}; see its standard error"
end
