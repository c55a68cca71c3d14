defmodule Callboard.ClientTest do
  use ExUnit.Case, async: true
  import Callboard
  alias Callboard.{Client, Test}

  setup_all do: [kit: start_supervised!({Test, actors: [Probe]})]

  setup %{kit: kit, line: line} do
    Test.connect(kit)
    [a: {Probe, "a#{line}"}, node: Test.client(kit)]
  end

  test "odd keys and exact numbers arrive unchanged" do
    value = [
      2 ** 100,
      %Callboard.Number{text: "12345678901234567890.125"},
      nil,
      String.duplicate("é", 300_000)
    ]

    for key <- ["a/b", "..", ".", "🎉 ?#%+", "a:b"],
        do: assert(call!({Probe, key}, {:echo, value}) == [key, value])
  end

  test "concurrent calls and casts are each applied once", %{a: a, kit: kit} do
    add = fn _ -> {:ok, {:ok, _}} = {cast(a, {:add, 1}), call(a, {:add, 1})} end
    1..100 |> Task.async_stream(add, max_concurrency: 25, timeout: :infinity) |> Stream.run()
    Test.advance(kit, 0)
    assert call!(a, :get) == 200
  end

  test "calls carry an idempotency key and metadata", %{a: a} do
    for _ <- 1..2, do: assert(call!(a, {:add, 1}, idempotency_key: "order 1") == 1)
    context = Probe.run(&{:reply, [&1.request_id, &1.metadata], &2})
    assert [id, %{"tenant" => "t"}] = call!(a, context, metadata: [tenant: "t"])
    assert id =~ ~r/^\w{8}-\w{4}-7\w{3}-[89ab]\w{3}-\w{12}$/
  end

  test "a refusal does not hide an attempt that may have run", %{node: client} do
    for {first, warns} <- [{"CONNECTION_LOST", true}, {"NO_HOST", false}] do
      for {reason, pause} <- [{first, 0}, {"NO_HOST", 0}, {"NO_HOST", 3_600_000}] do
        opts = [retry: true, retry_after: pause]
        send(self(), {:error, Callboard.Error.platform(:unavailable, reason, "not run", opts)})
      end

      attempt = fn _node -> assert_received({:error, _}) end
      {:error, error} = Callboard.Retry.run(client, Callboard.HTTP.deadline(60_000), attempt)
      assert String.contains?(error.message, "may have run") == warns
    end
  end

  test "invalid input is rejected before it is sent", %{a: a} do
    for opts <- [
          [metadata: [a: "b\r\nc: d"]],
          [metadata: [prefer: "x"]],
          [idempotency_key: ""],
          [idempotency_key: ~s("a)],
          [idempotency_key: ~s(a")],
          [timeout: 0],
          [delay: 1],
          [typo: 1]
        ],
        do: assert_raise(ArgumentError, fn -> call(a, {:add, 1}, opts) end)

    assert_raise ArgumentError, ~r/needs a key/, fn -> call(Probe, :get) end
    assert_raise ArgumentError, ~r/key/, fn -> call({Probe, nil}, :get) end

    assert {:error, %{reason: "PAYLOAD_TOO_LARGE"}} =
             call(a, {:echo, :binary.copy("x", 5_000_000)})

    assert call!(a, :get) == 0
  end

  test "after a lost reply, the client moves to the next address and stays on one connection", %{
    a: a,
    node: node
  } do
    client =
      Client.new(
        server: ~s(\uFEFF"#{Link.start(node, :lose_reply)}, #{Link.start(node, :open)},"\r\n)
      )

    for total <- 1..5, do: assert(call!(a, {:add, 1}, client: client) == total)
    assert {:messages, [link: _, link: _]} = Process.info(self(), :messages)
  end

  test "a silent node is named in the error, and the next call avoids it", %{a: a, node: node} do
    silent = Link.start(node, :manual)
    client = Client.new(server: "#{silent},#{Link.start(node, :open)}")

    assert {:error, %{code: :deadline_exceeded} = error} =
             call(a, :get, client: client, timeout: 50)

    assert error.message =~ silent
    assert call!(a, :get, client: client) == 0
  end

  test "a retry is not made before retry_after", %{a: a} do
    busy = Callboard.Error.new("BUSY", "later", retry: true, retry_after: 60_000)
    assert call(a, Probe.run(fn _, _ -> {:error, busy} end)) == {:error, busy}
  end

  test "a subscription resumes after a broken connection", %{node: node} do
    {test, client} = {self(), Client.new(server: Link.start(node, :manual))}

    owner =
      spawn(fn ->
        send(test, subscribe(["lot-1", "lot-2"], client: client))
        Stream.run(Stream.repeatedly(fn -> receive(do: (event -> send(test, event))) end))
      end)

    assert_receive {:link, first}
    send(first, :open)
    assert_receive {:ok, subscription}
    :ok = publish("lot-1", "a\n\nb")
    assert_receive {:callboard, ^subscription, {:message, %{channel: "lot-1", data: "a\n\nb"}}}
    send(first, :cut)
    assert_receive {:link, second}
    :ok = publish("lot-2", 1.5)
    send(second, :open)
    assert_receive {:callboard, ^subscription, {:message, %{channel: "lot-2", data: 1.5}}}
    monitor = Process.monitor(subscription)
    Process.exit(owner, :kill)
    assert_receive {:DOWN, ^monitor, _, _, _}
  end

  test "a new subscription starts from a cursor" do
    {:ok, first} = subscribe("feed")
    :ok = publish("feed", 1)
    assert_receive {:callboard, ^first, {:message, %{cursor: cursor}}}
    :ok = unsubscribe(first)
    :ok = publish("feed", 2)
    {:ok, second} = subscribe("feed", resume: cursor)
    assert_receive {:callboard, ^second, {:message, %{data: 2}}}
    refute_received {:callboard, _, _}
    assert {:error, %{code: :invalid_argument}} = subscribe([])
  end

  test "a token needs TLS, loopback or an explicit http://" do
    for server <- ~w(a.invalid:1 127.0.0.1.invalid:1 http://a.invalid:1,b.invalid:1),
        token <- ["t", fn -> "t" end] do
      assert_raise ArgumentError, ~r/without TLS/, fn ->
        Client.new(server: server, token: token)
      end
    end

    for server <- ~w(localhost:1 127.0.0.2:1 [::1]:1 http://a.invalid:1 https://a.invalid:1),
        do: assert(%Client{token: "t"} = Client.new(server: server, token: "t"))
  end

  test "settings fail closed and do not show the token" do
    for server <- [",", "a:b", "a:1/path", "ftp://a", "https://a:1,http://b:1"],
        do: assert_raise(ArgumentError, fn -> Client.new(server: server) end)

    assert_raise ArgumentError, ~r/CALLBOARD_CA/, fn -> Client.new(ca: "missing.pem") end
    refute inspect(Client.new(token: "hidden")) =~ "hidden"
    refute catch_error(Client.new(token: "hidden", typo: 1)).message =~ "hidden"
  end
end
