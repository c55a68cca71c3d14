defmodule Callboard.EndpointTest do
  use ExUnit.Case, async: true
  alias Callboard.{Endpoint, Handler, HTTP, HTTP.Socket}

  @secret "0123456789abcdef"
  @get "GET / HTTP/1.1\r\n\r\n"

  defmodule Versioned do
    use Callboard.Struct, count: :integer

    use Callboard.Actor,
      name: "Versioned",
      state: %__MODULE__{count: 0},
      state_version: 2,
      casts: [:bump]

    @impl true
    def migrate(1, json), do: {:ok, %{"count" => json}}
    @impl true
    def handle_cast({:bump, _}, _ctx, state), do: {:noreply, %__MODULE__{count: state.count + 1}}
  end

  defmodule WrongKind do
    use Callboard.Actor, name: "WrongKind", kind: :pool
  end

  defmodule Misspelt do
    use Callboard.Actor, name: "Misspelt", durabilty: :volatile
  end

  defp start(opts \\ []),
    do:
      start_supervised!({Endpoint, [actors: [Probe], address: "127.0.0.1:0"] ++ opts},
        restart: :temporary
      )

  defp connect(endpoint, data) do
    {:ok, raw} =
      :gen_tcp.connect({127, 0, 0, 1}, URI.parse(Endpoint.url(endpoint)).port, Socket.options())

    :ok = :gen_tcp.send(raw, data)
    %Socket{raw: raw, deadline: HTTP.deadline(30_000)}
  end

  defp response(socket) do
    {:ok, {{:http_response, _, status, _}, headers}, socket} = Socket.read_head(socket)
    {:ok, body, socket} = Socket.read_body(socket, headers, 100_000)
    {status, JSON.decode!(body), socket}
  end

  defp post(body), do: "POST / HTTP/1.1\r\nContent-Length: #{byte_size(body)}\r\n\r\n#{body}"

  defp turn({action, argument}),
    do: JSON.encode!(%{actor: %{type: "Probe"}, action: action, argument: argument})

  defp start_turn(endpoint) do
    test = self()

    wait = fn _ctx, state ->
      Process.flag(:trap_exit, true)
      send(test, {:running, self()})
      receive(do: (:finish -> {:reply, "done", state}))
    end

    socket = connect(endpoint, post(turn(Probe.run(wait))))
    assert_receive {:running, worker}
    Process.monitor(worker)
    {socket, worker}
  end

  defp sign(key, age) do
    time = "#{System.os_time(:second) - age}"
    mac = Base.encode64(:crypto.mac(:hmac, :sha256, key, "id.#{time}."))
    [{"webhook-id", "id"}, {"webhook-timestamp", time}, {"webhook-signature", "v1,x v1,#{mac}"}]
  end

  # Returns a callback URL that answers one request.
  defp callback(status, body) do
    {:ok, listener} = :gen_tcp.listen(0, [ip: {127, 0, 0, 1}] ++ Socket.options())
    {:ok, port} = :inet.port(listener)
    head = "HTTP/1.1 #{status} X\r\nConnection: close\r\nContent-Length: #{byte_size(body)}"

    spawn_link(fn ->
      {:ok, raw} = :gen_tcp.accept(listener)
      {:ok, {_, headers}, socket} = Socket.read_head(%Socket{raw: raw, deadline: :infinity})
      {:ok, _, _} = Socket.read_body(socket, headers, 100_000)
      if status != :close, do: :gen_tcp.send(raw, [head, "\r\n\r\n", body])
      :gen_tcp.close(raw)
    end)

    "http://127.0.0.1:#{port}/hidden"
  end

  @tag :capture_log
  test "an action cannot commit after a nested call got no result" do
    handler = Handler.new(actors: [Probe], secret: :none)
    error = ~s({"error":{"reason":"NO","message":"no"}})
    one = fn _ctx -> Callboard.call({Probe, "b"}, :get) end
    many = &Callboard.Context.call_many(&1, [{{Probe, "b"}, :get}])

    for call <- [one, many],
        {status, body, expected} <- [
          {:close, "", 503},
          {200, "<html>", 503},
          {400, "{}", 503},
          {202, "{}", 503},
          {410, error, 503},
          {400, error, 200},
          {200, error, 200}
        ] do
      {action, id} =
        Probe.run(fn ctx, state ->
          try do
            call.(ctx)
          catch
            _kind, _reason -> :handled
          end

          {:noreply, state + 1}
        end)

      turn = %{
        actor: %{type: "Probe"},
        action: action,
        argument: id,
        callback_url: callback(status, body)
      }

      assert {^expected, response} = Handler.handle(handler, "POST", [], JSON.encode!(turn))
      refute response =~ "hidden"
    end
  end

  test "one connection serves several requests, also chunked ones" do
    body = turn({:add, 2})
    chunks = for <<byte <- body>>, do: ["1\r\n", byte, "\r\n"]

    socket =
      connect(start(), [
        "POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n",
        chunks,
        "0\r\n\r\n",
        @get
      ])

    assert {200, %{"state" => 2}, socket} = response(socket)
    assert {200, %{"types" => [_]}, socket} = response(socket)
    :ok = :gen_tcp.send(socket.raw, post(body))
    assert {200, %{"reply" => 2}, _} = response(socket)
  end

  test "bad requests are answered with their cause" do
    endpoint = start(max_body: 100, max_connections: 1)

    for {status, request} <- [
          {413, post(:binary.copy("x", 200_000))},
          {400, post("<html>")},
          {400, post("[]")},
          {400, "hello\r\n\r\n"},
          {400, "POST / HTTP/1.1\r\nContent-Length: -1\r\n\r\n"},
          {400, "GET / HTTP/1.1\r\n" <> :binary.copy("a: b\r\n", 201) <> "\r\n"},
          {400, "GET / HTTP/1.1\r\na: " <> :binary.copy("b", 70_000)},
          {405, "PUT / HTTP/1.1\r\n\r\n"},
          {401, "POST / HTTP/1.1\r\nOrigin: null\r\n\r\n"}
        ] do
      assert {^status, %{"message" => _}, socket} = response(connect(endpoint, request))
      Socket.close(socket)
    end
  end

  test "only a recent signature of the body is accepted" do
    new = :crypto.strong_rand_bytes(32)
    handler = Handler.new(actors: [Probe], secret: "#{@secret}, whsec_#{Base.encode64(new)}")

    for key <- [@secret, new],
        do: assert({200, _} = Handler.handle(handler, "GET", sign(key, 0), ""))

    for headers <- [[], sign("other", 0), sign(@secret, 400), sign(@secret, -400)],
        do: assert({401, _} = Handler.handle(handler, "GET", headers, ""))

    assert {401, _} = Handler.handle(handler, "POST", sign(@secret, 0), turn({:add, 1}))
    assert {401, _, _} = response(connect(start(secret: @secret), @get))
  end

  test "unsafe or mistaken settings are rejected at the start" do
    for {text, opts} <- [
          {"CALLBOARD_ENDPOINT_SECRET", address: "0.0.0.0:0", secret: " ", actors: nil},
          {"16 bytes", secret: "short"},
          {"HOST:PORT", address: "8080"},
          {"declared twice", actors: [Probe, Probe]},
          {":pooled", actors: [WrongKind]},
          {"durabilty", actors: [Misspelt]},
          {"uses Callboard.Actor", actors: [String]}
        ] do
      opts = Keyword.merge([actors: [Probe], address: "127.0.0.1:0"], opts)
      assert catch_error(Endpoint.start_link(opts)).message =~ text
    end

    assert_raise ArgumentError, ~r/SECRET/, fn -> Handler.new(actors: [Probe]) end
  end

  test "a turn is killed when its connection closes" do
    {socket, worker} = start_turn(start())
    Socket.close(socket)
    assert_receive {:DOWN, _, _, ^worker, _}
  end

  test "stopping closes idle connections and waits for running turns" do
    endpoint = start()
    {200, _, idle} = response(connect(endpoint, @get))
    {socket, worker} = start_turn(endpoint)
    stop = Task.async(fn -> GenServer.stop(endpoint, :shutdown) end)
    assert Socket.read_head(idle) == {:error, :closed}
    send(worker, :finish)
    assert {200, %{"reply" => "done"}, _} = response(socket)
    Task.await(stop, 20_000)
  end

  test "stopping kills a turn after the shutdown time" do
    {_socket, worker} = start_turn(start(shutdown: 10))
    stop_supervised!(Endpoint)
    assert_receive {:DOWN, _, _, ^worker, _}
  end

  test "states are migrated and checked, and keep their unknown fields" do
    handler = Handler.new(actors: [Versioned], secret: :none)

    run = fn action, version, state ->
      turn = %{actor: %{type: "Versioned"}, action: action, state: state, state_version: version}
      {200, body} = Handler.handle(handler, "POST", [], JSON.encode!(turn))
      JSON.decode!(body)
    end

    assert run.("bump", 1, 4) == %{"state" => %{"count" => 5}, "state_version" => 2}
    assert run.("bump", 2, %{count: 1, new: 1})["state"] == %{"count" => 2, "new" => 1}
    assert run.("$check", 1, 4) == %{}
    assert run.("$check", 2, %{count: 1, new: 1})["error"]["message"] =~ "state.new"

    for version <- [0, 3],
        do: assert(run.("bump", version, %{count: 1})["error"]["reason"] == "STATE_UNREADABLE")
  end
end
