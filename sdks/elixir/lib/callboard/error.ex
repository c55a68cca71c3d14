defmodule Callboard.Error do
  @moduledoc """
  The error of a call. An action returns it as `{:error, error}`, or raises it.

  Match on `:reason`, a stable identifier such as `"OUT_OF_STOCK"`. `:code` is the gRPC status.
  `:kind` is `:declared` for an action's own error, `:exception` for its crash, and `:platform`
  for an error of Callboard.
  `:details` is opaque, and lets an action pass on the error of a nested call unchanged.
  """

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
               retry_after: 0

  @type t :: %__MODULE__{
          reason: String.t(),
          message: String.t(),
          code: atom(),
          kind: :declared | :exception | :platform,
          metadata: %{optional(String.t()) => String.t()},
          details: [map()],
          retry: boolean(),
          retry_after: non_neg_integer()
        }

  @doc """
  Builds an action's error. The options are `:code`, `:metadata`, `retry: true` to request a
  retry, and `:retry_after` in milliseconds.
  """
  @spec new(String.t(), String.t(), keyword()) :: t()
  def new(reason, message, opts \\ []) when is_binary(reason) and is_binary(message) do
    opts = Keyword.validate!(opts, [:code, :metadata, :retry, :retry_after])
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

    error
    |> Map.take([:reason, :message, :metadata, :details, :retry])
    |> Map.merge(%{kind: to_string(error.kind), code: code, retry_after_ms: error.retry_after})
    |> Callboard.JSON.dump!("error")
  end

  @doc false
  @spec from_proxy(map()) :: t()
  def from_proxy(json) do
    %__MODULE__{
      reason: json["reason"],
      message: json["message"],
      code: Map.get(@names, json["code"], :unknown),
      kind: Map.get(@kinds, json["kind"], :platform),
      metadata: json["metadata"] || %{},
      details: json["details"] || [],
      retry: json["retry"] == true,
      retry_after: json["retry_after_ms"] || 0
    }
  end

  @doc false
  @spec from_status(map()) :: t()
  def from_status(status) do
    info = detail(status, "ErrorInfo")
    {flags, metadata} = Map.split(info["metadata"] || %{}, ["retry", "from_actor"])
    code = Map.get(@names, status["code"], :unknown)
    {seconds, _unit} = Float.parse(detail(status, "RetryInfo")["retryDelay"] || "0s")

    %__MODULE__{
      reason: info["reason"] || String.upcase(to_string(code)),
      message: status["message"],
      code: code,
      kind: kind(flags["from_actor"], info["reason"], code),
      metadata: metadata,
      retry: flags["retry"] in ["RETRY_SAFE", "RETRY_SAME_ID"],
      retry_after: round(seconds * 1000)
    }
  end

  defp kind("true", "ACTION_ERROR", :internal), do: :exception
  defp kind("true", _reason, _code), do: :declared
  defp kind(_from_actor, _reason, _code), do: :platform

  defp detail(status, name) do
    type = "type.googleapis.com/google.rpc." <> name
    Enum.find(List.wrap(status["details"]), %{}, &match?(%{"@type" => ^type}, &1))
  end
end
