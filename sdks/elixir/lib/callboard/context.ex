defmodule Callboard.Context do
  @moduledoc """
  Describes the running turn.

    * `:system`, `:type`, `:key`, `:tags` - the actor and its tags.
    * `:caller` - the calling actor as `%{system: _, type: _, key: _}`, or `nil` for a client.
    * `:principal`, `:metadata` - the original caller's identity, and the call's metadata.
    * `:request_id`, `:attempt`, `:created_at` - the call, which may be attempted several times.
    * `:idempotency_key` - the key to pass to external services.
    * `:epoch`, `:revision` - together, a fencing token for writes to external systems.
  """

  alias Callboard.{Error, HTTP, JSON, Milliseconds, Request}

  @copied ~w(tags metadata request_id attempt idempotency_key epoch revision)a
  @heartbeat_timeout 5_000
  @concurrent_calls 32
  # A repeated turn may read another number of pages, which must not renumber its other calls.
  @first_read_index 1_000_000

  # The callback URL in :private is a credential.
  @derive {Inspect, except: [:private]}
  defstruct @copied ++ [:system, :type, :key, :caller, :principal, :created_at, :private]

  @type t :: %__MODULE__{}

  @doc "Returns the current time, which `Callboard.Test.advance/2` can move."
  @spec now(t()) :: DateTime.t()
  def now(ctx), do: DateTime.add(DateTime.utc_now(), ctx.private.clock_offset, :millisecond)

  @doc "Restarts the turn's timeout. Call it regularly during a long job."
  @spec heartbeat(t()) :: :ok | {:error, Error.t()}
  def heartbeat(ctx) do
    case post(ctx, "/heartbeat", "", HTTP.deadline(@heartbeat_timeout)) do
      {status, _body} when status in 200..299 -> :ok
      {:lost, cause} -> failed(cause)
      {_status, {:ok, %{"error" => %{} = error}}} -> {:error, Error.from_proxy(error)}
      {status, _body} -> failed("HTTP status #{status}")
    end
  end

  @doc """
  Makes nested calls, #{@concurrent_calls} at a time, and returns their results in order.
  The options are those of `Callboard.call/3`, and apply to every call.
  """
  @spec call_many(t(), [{Callboard.actor(), Callboard.request()}], keyword()) :: [
          Callboard.result()
        ]
  def call_many(ctx, calls, opts \\ []) do
    calls = Enum.to_list(calls)

    options =
      List.to_tuple(for {to, request} <- calls, do: Request.with_reply_type(opts, to, request))

    calls
    |> Enum.map(fn {actor, request} -> number(ctx, Request.new(actor, request), opts) end)
    |> Task.async_stream(&send_call(ctx, &1),
      max_concurrency: @concurrent_calls,
      timeout: :infinity
    )
    |> Stream.with_index()
    |> Enum.map(fn {{:ok, response}, i} -> result(response, ctx, elem(options, i)) end)
  end

  @doc false
  @spec call(t(), map(), keyword()) :: Callboard.result()
  def call(ctx, call, opts), do: ctx |> send_call(number(ctx, call, opts)) |> result(ctx, opts)

  @doc false
  @spec read(t(), map(), keyword()) :: Callboard.result()
  def read(ctx, call, opts),
    do: ctx |> send_call(number(ctx, call, opts, @first_read_index)) |> result(ctx, opts)

  @doc false
  @spec new(map(), {pid(), reference()}) :: t()
  def new(turn, owner) do
    %__MODULE__{
      caller: turn["caller"] && actor(turn["caller"]),
      principal: turn["metadata"]["callboard-principal"],
      created_at: DateTime.from_unix!(turn["created_at_ms"] || 0, :millisecond),
      private: %{
        pid: self(),
        owner: owner,
        url: turn["callback_url"],
        clock_offset: turn["clock_offset_ms"] || 0
      }
    }
    |> struct!(actor(turn["actor"]))
    |> struct!(for field <- @copied, do: {field, JSON.load!(turn[Atom.to_string(field)], "turn")})
  end

  defp actor(json), do: %{system: json["system"], type: json["type"], key: json["key"]}

  # A repeated turn must give each call the same index. Tasks would race for the indexes.
  defp number(ctx, call, opts, first \\ 0) do
    if ctx.private.pid != self(),
      do:
        raise(ArgumentError, "a task cannot make nested calls; use Callboard.Context.call_many/3")

    opts = Keyword.validate!(opts, [:timeout, :idempotency_key, :metadata, :system, :as])
    metadata = Request.metadata(opts[:metadata], "metadata")
    timeout = opts[:timeout] && Milliseconds.timeout!(opts[:timeout])
    index = Process.get({__MODULE__, :index, first}, first)
    Process.put({__MODULE__, :index, first}, index + 1)

    Map.merge(call, %{
      index: index,
      system: opts[:system],
      timeout_ms: timeout,
      request_id: opts[:idempotency_key],
      metadata: metadata
    })
  end

  # The proxy enforces the timeouts of the call and of the turn.
  defp send_call(ctx, call), do: post(ctx, "/call", JSON.encode(call), :infinity)

  defp result({status, {:ok, %{"error" => %{} = error}}}, _ctx, _opts) when status in [200, 400],
    do: {:error, Error.from_proxy(error)}

  defp result({200, {:ok, %{} = json}}, _ctx, opts)
       when not is_struct(json) and not is_map_key(json, "error"),
       do: Request.reply(json["reply"], opts[:as])

  defp result({:lost, cause}, ctx, _opts), do: abandon(ctx, cause)

  defp result({status, _body}, ctx, _opts),
    do: abandon(ctx, "unexpected response with HTTP status #{status}")

  # The call may have been applied, so the action must not handle the failure and commit.
  # It could catch an exit, so this process waits for its owner to kill it.
  defp abandon(%{private: %{owner: {pid, tag}}}, cause) do
    send(pid, {tag, :abandon, "a nested call got no result: #{explain(cause)}"})
    Process.sleep(:infinity)
  end

  defp post(ctx, path, body, deadline) do
    uri = URI.parse(ctx.private.url)

    case HTTP.request(HTTP.origin(uri), {"POST", uri.path <> path, [], body}, deadline) do
      {:ok, status, _headers, body} -> {status, JSON.parse(body)}
      {:error, reason} -> {:lost, "#{uri.host}:#{uri.port}: #{HTTP.describe(reason)}"}
    end
  end

  defp failed(cause),
    do: {:error, Error.platform(:unavailable, "CONNECTION_LOST", explain(cause), retry: true)}

  defp explain(cause), do: "a request to the proxy failed (#{cause}); check its --callback-url"
end
