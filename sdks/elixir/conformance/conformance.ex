defmodule Conformance do
  @moduledoc "The host program of tests/conformance.md."

  @spec main() :: :ok
  def main do
    {:ok, _apps} = Application.ensure_all_started(:callboard)
    actors = [Conformance.Plain, Conformance.Pool, Conformance.Typed, Conformance.Second]
    {:ok, _pid} = Callboard.Endpoint.start_link(actors: actors)
    Process.sleep(:infinity)
  end
end

defmodule Conformance.Pool do
  @moduledoc false
  use Callboard.Actor,
    name: "ConformancePool",
    kind: :pooled,
    pool_min: 1,
    pool_max: 4,
    calls: [:work]

  @impl true
  def handle_call({:work, %{"n" => n}}, _ctx, nil), do: {:reply, %{n: 2 * n}, nil}
end
