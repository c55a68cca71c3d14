defmodule Tokens do
  @moduledoc "The stream type of tests/workflows/README.md."
  use Callboard.ResumableStream, name: "Tokens", retention: Duration.new!(minute: 10)
end

defmodule Writer do
  @moduledoc "The type Writer of tests/workflows/README.md."
  use Callboard.Actor,
    name: "Writer",
    call_history: [max_age: Duration.new!(hour: 1), payloads: true],
    queries: [all: [sql: "SELECT _key", tool: "Lists the writers."]],
    calls: [
      :write,
      :follow,
      echo: [tool: [name: "echo", description: "Returns its argument.", key: "echo-{key}"]]
    ]

  alias Callboard.{Client, ResumableStream, StreamWriter}

  @impl true
  def handle_call({:write, request}, ctx, state), do: {:reply, write(ctx, request), state}
  def handle_call({:echo, argument}, _ctx, state), do: {:reply, argument, state}

  def handle_call({:follow, key}, _ctx, state) do
    with {:ok, content} <- ResumableStream.result({Tokens, key}, client: Client.default()),
         do: {:reply, %{values: ResumableStream.values(content), status: content.status}, state}
  end

  @spec write(Callboard.Context.t() | Callboard.Workflow.t(), map()) :: %{stopped: boolean()}
  def write(owner, request) do
    out = StreamWriter.open!(owner, {Tokens, request["key"]})
    Enum.each(request["values"] || [], &StreamWriter.write!(out, &1))
    if request["endless"], do: write_until_stopped(out)
    StreamWriter.close!(out)
    marker = Path.join(System.fetch_env!("SCRIPT_DIRECTORY"), request["key"] <> ".thrown")
    if request["throws"] && File.write(marker, "", [:exclusive]) == :ok, do: raise("boom")
    %{stopped: StreamWriter.stopped?(out)}
  end

  defp write_until_stopped(out) do
    StreamWriter.write!(out, ".")
    Process.sleep(10)
    StreamWriter.stopped?(out) or write_until_stopped(out)
  end
end
