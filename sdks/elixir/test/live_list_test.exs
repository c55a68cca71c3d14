defmodule Callboard.LiveListTest do
  use ExUnit.Case, async: true
  import Callboard
  alias Callboard.{Client, Test}

  defmodule Note do
    use Callboard.Actor,
      name: "Note",
      state: %{},
      calls: [:put, :remove, bounds: [read_only: true]],
      indexes: [text: "title words", by_title: "title nocase, _created"],
      queries: [
        titled: "SELECT _key, body WHERE title = :title ORDER BY _created",
        search: "SELECT Label.uses AS uses JOIN Label ON labels[] WHERE SEARCH(title, :text)"
      ],
      log: [max_entries: 2]

    @impl true
    def handle_call({:put, note}, _ctx, _old), do: {:noreply, note, [append_log: 0]}
    def handle_call({:remove, _}, _ctx, note), do: {:noreply, note, [:delete]}

    def handle_call({:bounds, _}, ctx, note) do
      {:ok, page} = read_log({ctx.type, ctx.key}, deletions: true)
      {:reply, [page.first_position, page.exists], note}
    end
  end

  defmodule Label do
    use Callboard.Actor,
      name: "Label",
      state: %{"uses" => 0},
      calls: [:on_note],
      sources: [{Note, action: :on_note, key: "labels[]"}]

    @impl true
    def handle_call({:on_note, _change}, _ctx, %{"uses" => uses}),
      do: {:noreply, %{"uses" => uses + 1}}
  end

  setup_all do: [kit: start_supervised!({Test, actors: [Note, Label]})]

  setup %{kit: kit} do
    Test.connect(kit)
    [node: Test.client(kit)]
  end

  defp keys(page), do: Enum.map_join(page.rows, & &1["key"])

  test "a list is larger than a page" do
    note = %{"title" => "Large", "body" => String.duplicate("x", 400_000)}
    for key <- String.graphemes("abcdefghi"), do: call!({Note, key}, {:put, note})
    {:ok, page} = query(Note, :titled, [title: "LARGE"], list_size: 8)
    assert keys(page) == "abcdefgh"
    {:ok, live} = watch(Note, :titled, [title: "LARGE"], list_size: 8)
    assert_receive {:callboard, ^live, {:page, page}}
    assert keys(page) == "abcdefgh"
    call!({Note, "c"}, :remove)
    assert_receive {:callboard, ^live, {:page, page}}
    assert keys(page) == "abdefghi"
  end

  test "a search looks up a projection that is keyed by a list" do
    call!({Note, "s"}, {:put, %{"title" => "Café printer", "labels" => ["x", "y"]}})
    {:ok, live} = watch(Note, :search, text: "cafe pri")
    assert_receive {:callboard, ^live, {:page, %{rows: [%{"uses" => [1, 1]}]}}}
  end

  test "a follower learns of deletions, also after a reconnection", %{node: node} do
    note = {Note, "followed"}
    client = Client.new(server: Link.start(node, :open))
    {:ok, log} = follow_log(note, deletions: true, client: client)
    assert_receive {:callboard, ^log, {:bounds, %{first_position: 1, exists: false}}}
    call!(note, {:put, %{}})
    assert_receive {:callboard, ^log, {:bounds, %{first_position: 1, exists: true}}}
    assert_receive {:callboard, ^log, {:entry, %{position: 1}}}
    assert_receive {:link, link}
    send(link, :cut)

    for position <- [2, 3] do
      call!(note, {:put, %{}})
      assert_receive {:callboard, ^log, {:entry, %{position: ^position}}}
    end

    assert_receive {:callboard, ^log, {:bounds, %{first_position: 2, exists: true}}}
    assert call!(note, :bounds) == [2, true]
    call!(note, :remove)
    assert_receive {:callboard, ^log, {:bounds, %{first_position: 4, exists: false}}}
    refute_received {:callboard, ^log, {:entry, _}}
    assert read_log(note, deletions: false) == {:ok, %{entries: [], more: false}}
  end
end
