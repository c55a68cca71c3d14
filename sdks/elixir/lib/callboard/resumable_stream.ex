defmodule Callboard.ResumableStream do
  @moduledoc """
  Declares a type of resumable streams, and reads its streams. List the module in `:actors`, and
  write with `Callboard.StreamWriter`.

      defmodule Reply do
        use Callboard.ResumableStream, name: "Reply", values: :string
      end

      {:ok, content} = Callboard.ResumableStream.result({Reply, "r1"})
      Callboard.ResumableStream.text(content)

  ## Options

    * `:name` (required) - the name under which the streams are stored.
    * `:values` - the `t:Callboard.Struct.type/0` of each value.
    * `:retention` - how long a stream is kept after its end, by default a day.
    * `:shards` - the number of partitions.

  The functions that read take `:as`, `:timeout`, `:metadata`, `:system` and `:client`; see
  `Callboard.call/3`. The timeout applies only to the first page. An action must pass `:client`.
  """

  alias Callboard.{Client, Context, Definition, Error, Gateway, Request, Scope}

  @poll_timeout 30_000
  @retry_pause 100
  @statuses ~w(absent open ended failed stopped expired)a

  # The parts have their values in reverse order, and :order has the newest part first.
  defstruct status: :absent, error: nil, position: 0, parts: %{}, order: []

  @typedoc "A stream type, as its module or name, and a key."
  @type stream :: {module() | String.t(), key :: String.t()}
  @type status :: :absent | :open | :ended | :failed | :stopped | :expired
  @typedoc "The content of a stream. `%Callboard.ResumableStream{}` is empty."
  @type t :: %__MODULE__{status: status(), error: String.t() | nil, position: non_neg_integer()}
  @typedoc "With `:reset`, a new attempt replaces the part, so drop its earlier values."
  @type event :: %{position: pos_integer(), part: String.t(), values: list(), reset: boolean()}
  @type page :: %{
          events: [event()],
          position: non_neg_integer(),
          more: boolean(),
          status: status(),
          error: String.t() | nil
        }

  defmacro __using__(opts) do
    quote do
      @doc false
      def __callboard_actor__, do: [stream: true] ++ unquote(opts)
    end
  end

  @doc """
  Returns a lazy enumerable of the pages after the position `:after`, by default 0. It resumes
  after a broken connection, ends with the stream, and raises `Callboard.Error`.
  """
  @spec follow!(stream(), keyword()) :: Enumerable.t(page())
  def follow!({type, _key} = stream, opts \\ []) do
    {position, opts} = Keyword.pop(opts, :after, 0)
    {values, opts} = Keyword.pop(opts, :as, Definition.value_type(type) || :any)
    opts = Keyword.validate!(opts, [:timeout, :metadata, :system, :client])

    if opts[:client] == nil and is_struct(Scope.get(), Context),
      do: raise(ArgumentError, "an action must pass the option :client to read a stream")

    Stream.unfold(%{after: position}, fn
      nil ->
        nil

      argument ->
        page = stream |> poll!(argument, opts) |> page!(values)
        continues? = page.more or page.status in [:absent, :open]
        {page, if(continues?, do: %{after: page.position, wait: true})}
    end)
  end

  @doc "Returns the content so far, without waiting for further values."
  @spec current(stream(), keyword()) :: {:ok, t()} | {:error, Error.t()}
  def current(stream, opts \\ []), do: collect(stream, opts, &if(&1.more, do: :cont, else: :halt))

  @doc "Waits for the stream's end, and returns its content."
  @spec result(stream(), keyword()) :: {:ok, t()} | {:error, Error.t()}
  def result(stream, opts \\ []), do: collect(stream, opts, fn _page -> :cont end)

  @doc "Ends a stream at once, and keeps its values. It takes the options of `Callboard.call/3`."
  @spec stop(stream(), keyword()) :: :ok | {:error, Error.t()}
  def stop(stream, opts \\ []) do
    with {:ok, _none} <- Callboard.call(stream, :stop, opts), do: :ok
  end

  @doc "Adds the next page to the content."
  @spec apply_page(t(), page()) :: t()
  def apply_page(_content, %{status: :expired} = page),
    do: %__MODULE__{status: :expired, position: page.position}

  def apply_page(content, page) do
    content = %{content | status: page.status, error: page.error, position: page.position}
    Enum.reduce(page.events, content, &apply_event/2)
  end

  @doc "Returns the values part by part, in the order of the parts' first values."
  @spec values(t()) :: list()
  def values(content), do: Enum.reduce(content.order, [], &Enum.reverse(content.parts[&1], &2))

  @doc "Joins the values that are strings."
  @spec text(t()) :: String.t()
  def text(content), do: content |> values() |> Enum.filter(&is_binary/1) |> Enum.join()

  defp apply_event(%{reset: true, part: part} = event, content) do
    content = %{content | parts: Map.delete(content.parts, part), order: content.order -- [part]}
    apply_event(%{event | reset: false}, content)
  end

  defp apply_event(%{values: []}, content), do: content

  defp apply_event(%{part: part, values: values}, %{parts: parts, order: order} = content) do
    order = if is_map_key(parts, part), do: order, else: [part | order]

    %{
      content
      | parts: Map.put(parts, part, Enum.reverse(values, parts[part] || [])),
        order: order
    }
  end

  defp collect(stream, opts, next) do
    pages = follow!(stream, opts)
    {:ok, Enum.reduce_while(pages, %__MODULE__{}, &{next.(&1), apply_page(&2, &1)})}
  rescue
    error in Error -> {:error, error}
  end

  defp poll!(stream, %{wait: true} = argument, opts) do
    case read(stream, argument, Keyword.put(opts, :timeout, @poll_timeout)) do
      {:ok, json} ->
        json

      {:error, error} when error.retry or error.reason == "DEADLINE_EXCEEDED" ->
        Process.sleep(max(error.retry_after, @retry_pause))
        poll!(stream, argument, opts)

      {:error, error} ->
        raise error
    end
  end

  defp poll!(stream, argument, opts) do
    case read(stream, argument, opts) do
      {:ok, json} -> json
      {:error, error} -> raise error
    end
  end

  defp read(stream, argument, opts) do
    client = opts[:client] || Scope.get() || Client.default()
    Gateway.invoke(client, Request.new(stream, {:read, argument}), [], opts)
  end

  defp page!(json, type) do
    event = [position: :integer, part: :string, values: {:optional, {:list, type}}, reset: :any]
    status = [status: {:enum, @statuses}, error: :any]
    fields = [events: {:list, {:object, event}}, position: :integer, more: :boolean] ++ status

    case Request.reply(json, {:object, fields}) do
      {:ok, page} -> %{page | events: Enum.map(page.events, &with_defaults/1)}
      {:error, error} -> raise error
    end
  end

  defp with_defaults(event), do: %{event | values: event.values || [], reset: event.reset == true}
end
