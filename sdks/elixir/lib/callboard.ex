defmodule Callboard do
  @moduledoc """
  Calls durable actors, and publishes and subscribes to channels.

      {:ok, total} = Callboard.call({Counter, "u1"}, {:add, 2})
      :ok = Callboard.cast({Counter, "u1"}, :reset)

  Define actors with `Callboard.Actor`, and serve them with `Callboard.Endpoint`.
  """

  alias Callboard.{Client, Context, Error, Gateway, Request, Scope, Subscription}

  @typedoc "A type, as its module or name, and a key. Named actors and pools have no key."
  @type actor :: {module() | String.t(), key :: String.t()} | module() | String.t()
  @typedoc "An action, with or without an argument."
  @type request :: {atom() | String.t(), argument :: term()} | atom() | String.t()
  @type result :: {:ok, term()} | {:error, Error.t()}

  @doc """
  Calls an action and waits for its reply. Retries use one idempotency key, so a durable actor
  applies the call once. Inside an action, this is a nested call, unless you pass `:client`.

    * `:timeout` - for all attempts together, by default 30,000 ms.
    * `:idempotency_key` - by default a new UUIDv7.
    * `:as` - the `t:Callboard.Struct.type/0` of the reply, by default `:any`.
    * `:metadata` - strings that the action finds in its context.
    * `:system`, `:client` - see `Callboard.Client`.

  Raises `Callboard.ValueError` if the argument cannot be written as JSON.
  """
  @spec call(actor(), request(), keyword()) :: result()
  def call(actor, request, opts \\ []) do
    call = Request.new(actor, request)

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
  and can fail. It takes the options of `call/3` except `:as`.
  """
  @spec cast(actor(), request(), keyword()) :: :ok | {:error, Error.t()}
  def cast(actor, request, opts \\ []) do
    client = client!(opts, "return the effect {:cast, actor, request}")
    call = Request.new(actor, request)
    with {:ok, _} <- Gateway.invoke(client, call, [{"prefer", "respond-async"}], opts), do: :ok
  end

  @doc "Publishes a message to a channel. It takes the options of `cast/3`."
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
    Subscription.start(client!(opts, "declare :subscriptions"), List.wrap(channels), opts)
  end

  @doc "Ends a subscription. Messages that are already in the mailbox stay there."
  @spec unsubscribe(pid()) :: :ok
  defdelegate unsubscribe(subscription), to: Subscription, as: :stop

  defp scope(opts), do: opts[:client] || Scope.get() || Client.default()

  defp client!(opts, advice) do
    with %Context{} <- scope(opts),
         do: raise(ArgumentError, "a turn can fail or run again, so #{advice} instead")
  end
end
