defmodule Callboard.Query do
  @moduledoc false
  # A declared or ad-hoc query. As the feed of a subscription, it also holds the latest rows.

  @behaviour Callboard.Subscription
  alias Callboard.{Client, Context, Definition, Gateway, JSON, Request}

  @max_owner_queue 100

  defstruct [:type, :name, :argument, :row_type, :rows]

  @type t :: %__MODULE__{}

  @doc "Returns the query, and the remaining options."
  @spec declared(module() | String.t(), atom() | String.t(), Callboard.parameters(), keyword()) ::
          {t(), keyword()}
  def declared(type, name, parameters, opts) do
    %__MODULE__{type: Definition.name(type), name: to_string(name), argument: dump(parameters)}
    |> take_options(opts, [])
  end

  @spec ad_hoc(String.t(), Callboard.parameters(), keyword()) :: {t(), keyword()}
  def ad_hoc(text, parameters, opts) do
    argument = %{"sql" => JSON.dump!(text, "sql", :string), "parameters" => dump(parameters)}
    take_options(%__MODULE__{argument: argument}, opts, [:allow_scan, :scan_budget])
  end

  @spec run(Context.t() | Client.t(), t(), keyword()) :: Callboard.result()
  def run(%Context{} = ctx, query, opts) do
    call = %{type: query.type, action: query.name, argument: query.argument}
    Context.read(ctx, call, [as: page_type(query)] ++ opts)
  end

  def run(client, query, opts) do
    with {:ok, json} <-
           Gateway.request(client, request(query, opts[:system] || client.system), opts),
         do: Request.reply(json, page_type(query))
  end

  @spec stream(Context.t() | Client.t(), t(), keyword()) :: Enumerable.t()
  def stream(scope, query, opts),
    do: query |> Stream.unfold(&next_page(scope, &1, opts)) |> Stream.concat()

  @impl true
  def request(query, system) do
    path =
      if query.name,
        do: Gateway.path([system, query.type]) <> ":" <> Gateway.escape(query.name),
        else: Gateway.path([system]) <> ":query"

    {"POST", path, JSON.encode(query.argument)}
  end

  @impl true
  def event(query, "message", _id, json) do
    rows = json["rows"] || Enum.reduce(Map.fetch!(json, "changes"), query.rows, &splice/2)
    page = JSON.load!(Map.put(json, "rows", rows), "page", page_type(query))
    {[:subscribed, {:page, page}], %{query | rows: rows}}
  end

  def event(query, _other, _id, _json), do: {[], query}

  @impl true
  def max_owner_queue, do: @max_owner_queue

  defp splice(%{"index" => index, "remove" => count, "insert" => inserted}, rows) do
    {kept, rest} = Enum.split(rows, index)
    kept ++ inserted ++ Enum.drop(rest, count)
  end

  defp next_page(_scope, nil, _opts), do: nil

  defp next_page(scope, query, opts) do
    case run(scope, query, opts) do
      {:ok, %{next_cursor: nil} = page} -> {page.rows, nil}
      {:ok, page} -> {page.rows, put_in(query.argument["cursor"], page.next_cursor)}
      {:error, error} -> raise error
    end
  end

  defp take_options(query, opts, names) do
    {fields, opts} = Request.take_fields(opts, [:cursor, :page_size, :list_size | names])
    {row_type, opts} = Keyword.pop(opts, :as, :any)
    {%{query | argument: Map.merge(query.argument, fields), row_type: row_type}, opts}
  end

  defp page_type(query) do
    {:object,
     rows: {:list, query.row_type},
     next_cursor: :any,
     partial: :boolean,
     columns: :any,
     index: :any}
  end

  defp dump(parameters) when is_struct(parameters),
    do: JSON.Object.fields(JSON.dump!(parameters, "parameters"))

  defp dump(parameters), do: JSON.dump!(Map.new(parameters), "parameters")
end
