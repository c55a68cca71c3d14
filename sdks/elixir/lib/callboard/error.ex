defmodule Callboard.Error do
  @moduledoc """
  The error of a call. An action returns it as `{:error, error}`, or raises it.

  Match on `:reason`, a stable identifier such as `"OUT_OF_STOCK"`. `:code` is the gRPC status.
  `:kind` is `:declared` for an action's own error, `:exception` for its crash or timeout, and
  `:platform` for an error of Callboard.
  `:details` is opaque, and lets an action pass on the error of a nested call unchanged.
  In a workflow, `:cause` is the application's own exception from a step or a child run, or the
  reason of a step's `{:error, reason}`.
  """

  alias Callboard.{JSON, Milliseconds}

  @max_retry_after 2 ** 32 - 1
  @codes ~w(cancelled unknown invalid_argument deadline_exceeded not_found already_exists
            permission_denied resource_exhausted failed_precondition aborted out_of_range
            unimplemented internal unavailable data_loss unauthenticated)a
  @numbers Map.new(Enum.with_index(@codes, 1))
  @names Map.new(@numbers, fn {name, number} -> {number, name} end)
  @kinds %{"declared" => :declared, "exception" => :exception}

  defexception reason: "ACTION_ERROR",
               message: "",
               code: :failed_precondition,
               kind: :declared,
               metadata: %{},
               details: [],
               retry: false,
               retry_after: 0,
               cause: nil

  @type t :: %__MODULE__{
          reason: String.t(),
          message: String.t(),
          code: atom(),
          kind: :declared | :exception | :platform,
          metadata: %{optional(String.t() | atom()) => term()},
          details: [map()],
          retry: boolean(),
          retry_after: timeout() | Duration.t(),
          cause: term()
        }

  @doc """
  Builds an action's error. The options are `:code`, `:metadata`, `retry: true` to request a
  retry, and `:retry_after` in milliseconds or as a `Duration`. The caller receives the values of
  `:metadata` as strings. `:cause` is an exception of up to 12 KiB, which only a workflow receives.
  """
  @spec new(String.t(), String.t(), keyword()) :: t()
  def new(reason, message, opts \\ []) when is_binary(reason) and is_binary(message) do
    opts = Keyword.validate!(opts, [:code, :metadata, :retry, :retry_after, :cause])
    struct!(%__MODULE__{reason: reason, message: message}, opts)
  end

  @impl true
  def message(error), do: "#{error.reason}: #{error.message}"

  @doc false
  @spec platform(atom(), String.t(), String.t(), keyword()) :: t()
  def platform(code, reason, message, opts \\ []) do
    %{new(reason, message, opts) | code: code, kind: :platform}
  end

  @doc false
  @spec to_proxy(t()) :: map()
  def to_proxy(%__MODULE__{} = error) do
    code =
      @numbers[error.code] ||
        raise ArgumentError, "the code #{inspect(error.code)} is not in #{inspect(@codes)}"

    # A part that the protocol cannot carry is converted, so that it does not hide the error.
    metadata = for {k, v} <- error.metadata || [], v != nil, into: %{}, do: {text(k), text(v)}

    JSON.dump!(
      %{
        reason: text(error.reason || "ACTION_ERROR"),
        message: text(error.message || ""),
        kind: error.kind,
        code: code,
        metadata: metadata,
        details: error.details,
        retry: error.retry not in [nil, false],
        retry_after_ms: retry_after(error.retry_after)
      },
      "error"
    )
  end

  @doc false
  @spec from_proxy(map()) :: t()
  def from_proxy(json) do
    %__MODULE__{
      reason: json["reason"],
      message: json["message"],
      code: Map.get(@names, json["code"], :unknown),
      kind: Map.get(@kinds, json["kind"], :platform),
      metadata: JSON.load!(json["metadata"] || %{}, "metadata"),
      details: JSON.load!(json["details"] || [], "details"),
      retry: json["retry"] == true,
      retry_after: json["retry_after_ms"] || 0
    }
  end

  @doc false
  @spec from_status(map()) :: t()
  def from_status(status) do
    info = detail(status, "ErrorInfo")
    metadata = JSON.load!(info["metadata"] || %{}, "metadata")
    {flags, metadata} = Map.split(metadata, ["retry", "from_actor", "crashed"])
    code = Map.get(@names, status["code"], :unknown)
    {seconds, _unit} = Float.parse(detail(status, "RetryInfo")["retryDelay"] || "0s")

    %__MODULE__{
      reason: info["reason"] || String.upcase(to_string(code)),
      message: status["message"],
      code: code,
      kind: kind(flags, info, status["details"]),
      metadata: metadata,
      retry: flags["retry"] in ["RETRY_SAFE", "RETRY_SAME_ID"],
      retry_after: round(seconds * 1000)
    }
  end

  defp kind(%{"from_actor" => "true", "crashed" => "true"}, _info, _details), do: :exception
  defp kind(%{"from_actor" => "true"}, _info, _details), do: :declared
  # The node omits the ErrorInfo only if an action's own error has details but no reason.
  defp kind(_flags, info, [_ | _]) when info == %{}, do: :declared
  defp kind(_flags, _info, _details), do: :platform

  defp text(value) when is_binary(value), do: String.replace_invalid(value)

  defp text(value) do
    json = JSON.dump!(value, "metadata")
    if is_binary(json), do: json, else: JSON.encode(json)
  rescue
    Callboard.ValueError -> inspect(value)
  end

  defp retry_after(nil), do: 0
  defp retry_after(:infinity), do: @max_retry_after
  defp retry_after(ms) when is_float(ms), do: retry_after(ceil(ms))

  defp retry_after(time),
    do: time |> Milliseconds.of!(:retry_after) |> max(0) |> min(@max_retry_after)

  defp detail(status, name) do
    type = "type.googleapis.com/google.rpc." <> name
    Enum.find(List.wrap(status["details"]), %{}, &match?(%{"@type" => ^type}, &1))
  end
end
