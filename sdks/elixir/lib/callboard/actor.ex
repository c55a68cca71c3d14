defmodule Callboard.Actor do
  @moduledoc """
  A behaviour for durable actors, modelled on `GenServer`.

      defmodule Counter do
        use Callboard.Actor, name: "Counter", state: 0, calls: [add: [argument: :integer]]

        @impl true
        def handle_call({:add, amount}, _ctx, total), do: {:reply, total + amount, total + amount}
      end

  Each turn runs in a new process. Only the returned state outlives it.

  ## Options

  Times are in milliseconds, or are a `Duration`.

    * `:name` (required) - the name under which the states are stored.
    * `:state` - the state of a new actor: a JSON value or a `Callboard.Struct`.
    * `:calls`, `:casts` - the actions of `c:handle_call/3` and `c:handle_cast/3`. An action can
      have the options `:argument` and `:reply` (each a `t:Callboard.Struct.type/0`),
      `:read_only`, `:internal`, `:turn_timeout`, `:speculation_off` and `:retry` (with
      `:attempts_max`, `:pause`, `:pause_max` and `:reasons`). `:tool` makes it an MCP tool, and is
      a description, or a list with `:description`, `:name` and `:key`.
    * `:kind` - `:keyed` (default), `:named` or `:pooled`.
    * `:durability` - `:durable` (default), `:snapshot` or `:volatile`.
    * `:state_version` - see `c:migrate/2`.
    * `:unknown_fields` - `:visible` (default) puts stored fields that a struct does not declare in
      its `:__unknown__`. `:hidden` preserves them outside the struct, so that it equals a new one.
    * `:fill_missing` - if `true`, a stored plain map receives the keys of `:state` that it lacks.
    * `:timers` - interval timers, such as `[tick: 5_000]`.
    * `:subscriptions` - such as `[{"prices", action: :reprice, deliver: :every}]`.
    * `:indexes` - such as `[by_status: "status, ends_at timestamp"]`.
    * `:queries` - such as `[open: "SELECT * WHERE status = 'open' ORDER BY ends_at"]`. Instead of
      its text, a query can have the options `:sql` and `:tool`.
    * `:sources` - the sources of a projection, such as `[{Order, action: :on_order, key: :customer}]`.
      A source can also have `:fields`, `:source_actions` and `:state_only`.
    * `:log` - the settings `:max_entries`, `:max_age` and `:internal` of each actor's log.
    * `:call_history` - `true`, or the settings `:max_age` and `:payloads`, to record each turn.
    * `:idle_timeout`, `:turn_timeout`, `:snapshot_interval`, `:outcomes`, `:history_age`,
      `:history_revisions`, `:mailbox_limit`, `:shards`, `:pool_min`, `:pool_max`,
      `:speculation_off` - the other settings of a type.
  """

  alias Callboard.{Context, Error}

  @typedoc """
  A side effect, which is committed together with the state. Casts and timers take the options
  `:delay` (milliseconds or a `Duration`) or `:at` (a `DateTime`), and `:metadata`. Broadcasts
  take `:metadata`.
  """
  @type effect ::
          {:cast, Callboard.actor(), Callboard.request()}
          | {:cast, Callboard.actor(), Callboard.request(), keyword()}
          | {:broadcast, channel :: String.t()}
          | {:broadcast, channel :: String.t(), message :: term()}
          | {:broadcast, channel :: String.t(), message :: term(), keyword()}
          | {:set_timer, name :: String.t() | atom(), Callboard.request(), keyword()}
          | {:cancel_timer, name :: String.t() | atom()}
          | {:append_log, entry :: term()}
          | {:pipe, Callboard.actor(), Callboard.request()}
          | {:forward, Callboard.actor(), action :: String.t() | atom()}
          | {:tags, %{optional(String.t()) => String.t()}}
          | {:reply_metadata, %{optional(String.t() | atom()) => String.t() | atom() | number()}}
          | :checkpoint
          | :deactivate
          | :delete

  @type state :: term()
  @type no_reply :: {:noreply, state()} | {:noreply, state(), [effect()]} | {:error, Error.t()}

  @doc "Runs an action of `:calls`. The argument is `nil` if the caller sent none."
  @callback handle_call({action :: atom(), argument :: term()}, Context.t(), state()) ::
              {:reply, term(), state()} | {:reply, term(), state(), [effect()]} | no_reply()

  @doc "Runs an action of `:casts`. A caller that waits for it receives `nil`."
  @callback handle_cast({action :: atom(), argument :: term()}, Context.t(), state()) ::
              no_reply()

  @doc "Converts the stored JSON of an older version to the JSON of `:state_version`."
  @callback migrate(stored_version :: non_neg_integer(), json :: term()) :: {:ok, term()}

  @optional_callbacks handle_call: 3, handle_cast: 3, migrate: 2

  defmacro __using__(opts) do
    quote do
      @behaviour Callboard.Actor

      @doc false
      def __callboard_actor__, do: unquote(opts)
    end
  end
end
