defmodule Callboard.QueryTest do
  use ExUnit.Case, async: true
  import Callboard
  alias Callboard.{Client, Endpoint, Test}

  defmodule Lot do
    use Callboard.Struct,
      seller: {:optional, :string},
      price: [type: :integer, default: 0],
      fee: {:optional, :decimal},
      ends_at: {:optional, :datetime}

    use Callboard.Actor,
      name: "Lot",
      state: %__MODULE__{},
      calls: [:append, :cheaper, :pay, put: [argument: __MODULE__], peek: [read_only: true]],
      indexes: [by_price: "seller, price", by_fee: "fee decimal", by_end: "ends_at timestamp"],
      queries: [
        below: "SELECT * WHERE seller = :seller AND price < :max ORDER BY price",
        fee_below: "SELECT _key WHERE fee < :max",
        ends_before: "SELECT _key WHERE ends_at < :max"
      ],
      log: [max_entries: 3, max_age: :timer.hours(1)]

    @impl true
    def handle_call({:put, lot}, _ctx, _old), do: {:noreply, lot}
    def handle_call({:peek, _}, _ctx, lot), do: {:noreply, lot, [append_log: 1]}

    def handle_call({:cheaper, _}, _ctx, lot) do
      rows = query_all!(__MODULE__, :below, [seller: lot.seller, max: lot.price], page_size: 1)
      {:reply, Enum.map(rows, & &1["state"]["price"]), lot}
    end

    def handle_call({:pay, _}, ctx, lot) do
      if ctx.metadata["again"], do: {:ok, _page} = read_log({ctx.type, ctx.key})
      call!({__MODULE__, "bank"}, {:append, [5]})
      busy = Callboard.Error.new("BUSY", "try later", retry: true, retry_after: 50_000)
      if ctx.metadata["again"], do: {:noreply, lot}, else: {:error, busy}
    end

    def handle_call({:append, values}, ctx, lot) do
      {:ok, page} = read_log({ctx.type, ctx.key}, newest_first: true, limit: 2)
      {:reply, Enum.map(page.entries, & &1.value), lot, Enum.map(values, &{:append_log, &1})}
    end
  end

  defmodule Seller do
    use Callboard.Actor,
      name: "Seller",
      state: 0,
      calls: [:total, on_lot: [argument: {:change, Lot}]],
      sources: [{Lot, action: :on_lot, key: :seller, fields: [:price]}]

    @impl true
    def handle_call({:total, _}, _ctx, total), do: {:reply, total, total}

    def handle_call({:on_lot, %{source: %{type: "Lot"}} = change}, _ctx, total),
      do: {:noreply, total + (change.after || %Lot{}).price - (change.before || %Lot{}).price}
  end

  defmodule Broken do
    use Callboard.Actor, name: "Broken", casts: [:run], queries: [cheap: "SELECT * WHERE price <"]

    @impl true
    def handle_cast(_request, _ctx, state), do: {:noreply, state}
  end

  setup_all do: [kit: start_supervised!({Test, actors: [Lot, Seller]})]

  setup %{kit: kit, line: line} do
    Test.connect(kit)
    [seller: "s'#{line}", node: Test.client(kit)]
  end

  defp put(seller, prices) do
    for {key, price} <- prices,
        do: call!({Lot, "#{seller}#{key}"}, {:put, %Lot{seller: seller, price: price}})
  end

  defp prices(rows), do: Enum.map(rows, & &1.state.price)

  test "clients and turns page through a declared query", %{seller: seller} do
    put(seller, a: 4, b: 3, c: 2, d: 1)
    {parameters, opts} = {%{seller: seller, max: 4}, [page_size: 2, as: {:row, Lot}]}
    {:ok, first} = query(Lot, :below, parameters, [cursor: nil] ++ opts)
    {:ok, last} = query(Lot, :below, parameters, [cursor: first.next_cursor] ++ opts)
    assert {prices(first.rows), prices(last.rows), last.next_cursor} == {[1, 2], [3], nil}
    assert prices(query_all!(Lot, :below, parameters, opts)) == [1, 2, 3]
    assert call!({Lot, seller <> "b"}, :cheaper) == [1, 2]
    assert {:error, %{reason: "INVALID_CURSOR"}} = query(Lot, :below, parameters, cursor: "x")
  end

  test "parameters keep their exact values", %{seller: seller} do
    time = ~U[2030-01-01 10:00:00Z]
    low = %Lot{seller: seller, price: 2 ** 63, fee: "9.00000000000000000001", ends_at: time}
    later = DateTime.add(time, 1, :microsecond)
    high = %{low | price: low.price + 1, fee: "9.00000000000000000002", ends_at: later}
    for {key, lot} <- [{"low", low}, {"high", high}], do: call!({Lot, key}, {:put, lot})

    assert {:ok, %{rows: [%{key: "low", state: ^low, state_version: 0}]}} =
             query(Lot, :below, [seller: seller, max: high.price], as: {:row, Lot})

    for {name, max} <- [fee_below: high.fee, ends_before: later],
        do: assert({:ok, %{rows: [%{"key" => "low"}]}} = query(Lot, name, max: max))
  end

  test "a parameter can be an atom" do
    put("dealer", a: 1)

    assert {:ok, %{rows: [%{state: %Lot{price: 1}}]}} =
             query(Lot, :below, [seller: :dealer, max: 5], as: {:row, Lot})
  end

  test "an ad-hoc query scans only if it is allowed to", %{seller: seller} do
    put(seller, a: -7, b: -8)
    text = "SELECT SUM(price) FROM Lot WHERE price IN :prices"
    assert {:error, %{reason: "INDEX_REQUIRED"}} = sql(text, prices: [-7])

    assert {:ok, %{rows: [%{"sum" => -15}], columns: ["sum"]}} =
             sql(text, [prices: [-7, -8]], allow_scan: true)

    assert {:error, %{reason: "INVALID_QUERY", metadata: %{"line" => "2"}}} = sql("SELECT *\n?")
  end

  test "a live query sends whole pages and reconnects", %{seller: seller, node: node} do
    put(seller, a: 10, b: 20, c: 30, d: 40)
    opts = [client: Client.new(server: Link.start(node, :open)), as: {:row, Lot}]
    {:ok, live} = watch(Lot, :below, [seller: seller, max: 99], opts)
    assert next_prices(live) == [10, 20, 30, 40]
    put(seller, a: 35)
    assert next_prices(live) == [20, 30, 35, 40]
    assert_receive {:link, link}
    send(link, :cut)
    assert next_prices(live) == [20, 30, 35, 40]
    put(seller, c: 100)
    assert next_prices(live) == [20, 35, 40]
    assert {:error, %{code: :invalid_argument}} = watch(Lot, :below)
  end

  defp next_prices(live) do
    assert_receive {:callboard, ^live, {:page, page}}
    prices(page.rows)
  end

  test "turns and clients read the committed entries of a log" do
    lot = {Lot, "a/:log"}
    assert call!(lot, {:append, [1, nil, 2 ** 70]}) == []
    assert {:error, %{message: "a read-only action cannot append" <> _}} = call(lot, :peek)
    assert call!(lot, {:append, [%Lot{price: 4}]}) == [2 ** 70, nil]
    assert {:ok, %{entries: [%{position: 2, value: nil}], more: true}} = read_log(lot, limit: 1)

    assert {:ok, %{entries: [%{time: %DateTime{}, value: %Lot{price: 4}}], more: false}} =
             read_log(lot, after: 3, as: Lot)
  end

  test "a retry that reads more pages applies its nested call once" do
    assert {:error, %{reason: "BUSY"}} = call({Lot, "payer"}, :pay, idempotency_key: "p")
    call!({Lot, "payer"}, :pay, idempotency_key: "p", metadata: [again: "yes"])
    assert {:ok, %{entries: [_one]}} = read_log({Lot, "bank"})
  end

  test "a followed log resumes without a gap or a repetition", %{node: node} do
    {lot, client} = {{Lot, "followed"}, Client.new(server: Link.start(node, :open))}
    call!(lot, {:append, ["a", "b"]})
    {:ok, log} = follow_log(lot, after: 1, client: client)
    assert_receive {:callboard, ^log, {:entry, %{position: 2, value: "b"}}}
    assert_receive {:link, link}
    send(link, :cut)
    call!(lot, {:append, ["c"]})
    assert_receive {:callboard, ^log, {:entry, %{position: 3, value: "c"}}}
    refute_received {:callboard, ^log, _}
  end

  test "a projection follows changes and moves", %{seller: seller, kit: kit} do
    put(seller, a: 1, b: 2, a: 4)
    call!({Lot, seller <> "b"}, {:put, %Lot{seller: "other", price: 8}})
    Test.advance(kit, 0)
    assert {call!({Seller, seller}, :total), call!({Seller, "other"}, :total)} == {4, 8}
  end

  test "the proxy names an invalid query", %{node: node} do
    endpoint = start_supervised!({Endpoint, actors: [Broken], address: "127.0.0.1:0"})
    args = ["--server", "127.0.0.1:#{hd(node.origins).port}", "proxy", Endpoint.url(endpoint)]
    program = System.get_env("CALLBOARD", "callboard")
    {output, _status} = System.cmd(program, args, stderr_to_stdout: true)
    assert output =~ "INVALID_QUERY" and output =~ "cheap"
  end
end
