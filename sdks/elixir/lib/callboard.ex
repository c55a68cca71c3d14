defmodule Callboard do
  @moduledoc """
  Calls and queries durable actors, reads their logs, and publishes and subscribes to channels.

      {:ok, total} = Callboard.call({Counter, "u1"}, {:add, 2})
      :ok = Callboard.cast({Counter, "u1"}, :reset)

  Define actors with `Callboard.Actor`, and serve them with `Callboard.Endpoint`.
  """

  alias Callboard.{Client, Context, Error, Gateway, Log, Query, Request, Schedule, Scope}
  alias Callboard.Subscription

  @typedoc "A type, as its module or name, and a key. Named actors and pools have no key."
  @type actor :: {module() | String.t(), key :: String.t()} | module() | String.t()
  @typedoc "An action, with or without an argument."
  @type request :: {atom() | String.t(), argument :: term()} | atom() | String.t()
  @type result :: {:ok, term()} | {:error, Error.t()}
  @typedoc "The parameters of a query. A parameter can have the same values as an argument."
  @type parameters :: map() | keyword()
  @typedoc """
  A page of a query. `:partial` means that the scan budget ended the page early, or that a
  projection may differ from its sources. `:columns` and
  `:index` are set for ad-hoc queries.
  """
  @type page :: %{
          rows: list(),
          next_cursor: String.t() | nil,
          partial: boolean(),
          columns: [String.t()] | nil,
          index: String.t() | nil
        }
  @typedoc """
  A page of a log. With `:deletions`, all entries before `:first_position` have been deleted or have
  expired, and `:exists` is false if the actor was deleted or has not been created.
  """
  @type log_page :: %{
          required(:entries) => [log_entry()],
          required(:more) => boolean(),
          optional(:first_position) => non_neg_integer(),
          optional(:exists) => boolean()
        }
  @typedoc "An entry of a log. The last three fields are set only for an entry that is not JSON."
  @type log_entry :: %{
          position: pos_integer(),
          time: DateTime.t(),
          value: term(),
          content_type: String.t() | nil,
          type_url: String.t() | nil,
          data: binary() | nil
        }

  @doc """
  Calls an action and waits for its reply. Retries use one idempotency key, so a durable actor
  applies the call once. Inside an action, this is a nested call, unless you pass `:client`.

    * `:timeout` - for all attempts together, by default 30,000 ms. It can be a `Duration`, and is
      at most 24 hours, which is also the meaning of `:infinity`.
    * `:idempotency_key` - by default a new UUIDv7.
    * `:as` - the `t:Callboard.Struct.type/0` of the reply. The default is the action's `:reply`
      if you address the actor by its module, and otherwise `:any`.
    * `:metadata` - entries that the action finds in its context, as strings.
    * `:system`, `:client` - see `Callboard.Client`.

  Raises `Callboard.ValueError` if the argument cannot be written as JSON.
  """
  @spec call(actor(), request(), keyword()) :: result()
  def call(actor, request, opts \\ []) do
    call = Request.new(actor, request)
    opts = Request.with_reply_type(opts, actor, request)

    case scope(opts) do
      %Context{} = ctx ->
        Context.call(ctx, call, opts)

      client ->
        with {:ok, json} <- Gateway.invoke(client, call, [], Keyword.delete(opts, :as)),
             do: Request.reply(json, opts[:as])
    end
  end

  @doc "Like `call/3`, but returns the reply or raises `Callboard.Error`."
  @spec call!(actor(), request(), keyword()) :: term()
  def call!(actor, request, opts \\ []) do
    case call(actor, request, opts) do
      {:ok, reply} -> reply
      {:error, error} -> raise error
    end
  end

  @doc """
  Makes a one-way call. Unlike `GenServer.cast/2`, it waits until a node has accepted the call,
  and can fail. It takes the options of `call/3` except `:as`, and these:

    * `:delay` - milliseconds or a `Duration`, at most 100 years.
    * `:at` - the earliest time of the call, as a `DateTime`.
  """
  @spec cast(actor(), request(), keyword()) :: :ok | {:error, Error.t()}
  def cast(actor, request, opts \\ []) do
    client = client!(opts, "return the effect {:cast, actor, request}")
    call = Request.new(actor, request)

    result =
      if Keyword.take(opts, [:delay, :at]) == [],
        do: Gateway.invoke(client, call, [{"prefer", "respond-async"}], opts),
        else: Schedule.create(client, call, opts)

    with {:ok, _receipt} <- result, do: :ok
  end

  @doc "Like `cast/3` with `:delay` or `:at`, but returns the schedule that will make the call."
  @spec schedule(actor(), request(), keyword()) :: {:ok, name :: String.t()} | {:error, Error.t()}
  def schedule(actor, request, opts) do
    client = client!(opts, "return the effect {:cast, actor, request, opts}")
    Schedule.create(client, Request.new(actor, request), opts)
  end

  @doc "Publishes a message to a channel. It takes the options of `call/3` except `:as`."
  @spec publish(String.t(), term(), keyword()) :: :ok | {:error, Error.t()}
  def publish(channel, message, opts \\ []) when is_binary(channel) do
    client = client!(opts, "return the effect {:broadcast, channel, message}")
    with {:ok, _receipt} <- Gateway.publish(client, channel, message, opts), do: :ok
  end

  @doc """
  Subscribes the calling process to channels, until it ends or calls `unsubscribe/1`.
  The process receives `{:callboard, subscription, event}`, where the event is one of:

    * `{:message, %{channel: _, data: _, id: _, cursor: _}}` - after a reconnection, a message may
      arrive again with the same channel and id.
    * `{:missed, count}` - messages were lost. The subscription stops reading while 10,000 messages
      wait in the process's mailbox, and the node then drops messages.
    * `{:error, error}` - the subscription has ended.

  The options are `:timeout`, `:system`, `:client`, and `resume: cursor` to start after a message.
  """
  @spec subscribe(String.t() | [String.t()], keyword()) :: {:ok, pid()} | {:error, Error.t()}
  def subscribe(channels, opts \\ []) do
    client = client!(opts, "declare :subscriptions")
    {cursor, opts} = Keyword.pop(opts, :resume)
    feed = %Subscription.Channels{names: List.wrap(channels), cursor: cursor}
    Subscription.start(client, feed, opts)
  end

  @doc """
  Runs a declared query, and returns one page. It also works inside an action.

    * `:cursor`, `:page_size` - the `:next_cursor` of the previous page, and the number of rows.
    * `:list_size` - instead of `:page_size`, the number of rows to read from one snapshot, up to
      20,000.
    * `:as` - the `t:Callboard.Struct.type/0` of each row, such as `{:row, Cart}` for `SELECT *`.
    * `:timeout`, `:metadata`, `:system`, `:client` - see `call/3`.
  """
  @spec query(module() | String.t(), atom() | String.t(), parameters(), keyword()) ::
          {:ok, page()} | {:error, Error.t()}
  def query(type, name, parameters \\ [], opts \\ []) do
    {query, opts} = Query.declared(type, name, parameters, opts)
    Query.run(scope(opts), query, opts)
  end

  @doc "Like `query/4`, but returns a lazy stream of all pages' rows, which raises `Callboard.Error`."
  @spec query_all!(module() | String.t(), atom() | String.t(), parameters(), keyword()) ::
          Enumerable.t()
  def query_all!(type, name, parameters \\ [], opts \\ []) do
    {query, opts} = Query.declared(type, name, parameters, opts)
    Query.stream(scope(opts), query, opts)
  end

  @doc """
  Runs an ad-hoc query, which needs the viewer role. The text names its type with `FROM`.
  It takes the options of `query/4`, and also `:allow_scan` and `:scan_budget`.
  """
  @spec sql(String.t(), parameters(), keyword()) :: {:ok, page()} | {:error, Error.t()}
  def sql(text, parameters \\ [], opts \\ []) do
    {query, opts} = Query.ad_hoc(text, parameters, opts)

    case scope(opts) do
      %Context{} -> raise ArgumentError, "an action can run only declared queries; use query/4"
      client -> Query.run(client, query, opts)
    end
  end

  @doc """
  Subscribes the calling process to a live query, like `subscribe/2`. The event `{:page, page}`
  arrives at once, and again after each change or reconnection. It takes the options of `query/4`
  except `:metadata`. The subscription pauses while 100 messages wait in the process's mailbox.
  """
  @spec watch(module() | String.t(), atom() | String.t(), parameters(), keyword()) ::
          {:ok, pid()} | {:error, Error.t()}
  def watch(type, name, parameters \\ [], opts \\ []) do
    {query, opts} = Query.declared(type, name, parameters, opts)
    Subscription.start(client!(opts, "use query/4"), query, opts)
  end

  @doc """
  Reads one page of an actor's log. An action can read its own log, as `{ctx.type, ctx.key}`,
  and sees the entries of earlier turns.

    * `:after`, `:before` - exclusive positions.
    * `:limit`, `:newest_first` - by default 100 and `false`.
    * `:deletions` - adds `:first_position` and `:exists` to the page.
    * `:as` - the `t:Callboard.Struct.type/0` of each entry's value.
    * `:timeout`, `:metadata`, `:system`, `:client` - see `call/3`.
  """
  @spec read_log(actor(), keyword()) :: {:ok, log_page()} | {:error, Error.t()}
  def read_log(actor, opts \\ []) do
    {log, opts} = Log.new(actor, opts, [:after, :before, :limit, :newest_first, :deletions])
    Log.read(scope(opts), log, opts)
  end

  @doc """
  Subscribes the calling process to an actor's log, like `subscribe/2`. The event `{:entry, entry}`
  arrives once for each entry after the position `:after`, by default 0. The other options are
  `:as`, `:timeout`, `:system` and `:client`.

  With `deletions: true`, the event `{:bounds, %{first_position: position, exists: boolean}}`
  arrives at the start and after each change; see `t:log_page/0`.
  """
  @spec follow_log(actor(), keyword()) :: {:ok, pid()} | {:error, Error.t()}
  def follow_log(actor, opts \\ []) do
    {log, opts} = Log.new(actor, opts, [:after, :deletions])
    Subscription.start(client!(opts, "use read_log/2"), log, opts)
  end

  @doc "Ends a subscription. Messages that are already in the mailbox stay there."
  @spec unsubscribe(pid()) :: :ok
  defdelegate unsubscribe(subscription), to: Subscription, as: :stop

  defp scope(opts) do
    Callboard.Workflow.ClientCalls.check()
    opts[:client] || Scope.get() || Client.default()
  end

  defp client!(opts, advice) do
    with %Context{} <- scope(opts),
         do: raise(ArgumentError, "a turn can fail or run again, so #{advice} instead")
  end
end
