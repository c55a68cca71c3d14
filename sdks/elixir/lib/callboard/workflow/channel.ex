defmodule Callboard.Workflow.Channel do
  @moduledoc false
  # The requests of one execution to the proxy. It numbers them, and orders their responses.

  require Logger
  alias Callboard.{HTTP, JSON}

  # The proxy answers within 20 seconds.
  @poll_timeout 60_000
  @step_requests [:step, :report, :watch, :finish]

  defstruct [:url, :current?, index: 0, sequence: 0, early: %{}, warnings: []]

  @typedoc "`:current?` is false for a proxy of version 0.2, which rejects the newer fields."
  @type t :: %__MODULE__{}

  @doc "Sends `request.fields`. The caller then receives `{:response, request, response}`."
  @spec post(t(), map()) :: t()
  def post(channel, %{fields: fields} = request) do
    %{url: url, index: index} = channel
    fields = if channel.current?, do: fields, else: downgrade(fields)
    owner = self()
    spawn_link(fn -> send(owner, {:response, request, poll(url, index, fields)}) end)
    %{channel | index: index + 1}
  end

  @doc "Asks the proxy to pass on idle checks. It would take a busy branch for an idle one."
  @spec take_idle_checks(t()) :: t()
  def take_idle_checks(%{current?: true} = channel), do: post(channel, %{fields: %{idle: %{}}})
  def take_idle_checks(channel), do: channel

  @doc "Reports code that a replay may not repeat. Each kind of warning is sent once."
  @spec notice(t(), String.t(), String.t(), boolean()) :: t()
  def notice(channel, reason, message, blocks?) do
    fields = %{notice: %{reason: reason, message: message, blocks: blocks?}}

    # The node compares the ignored fields with those of the first execution, so it needs each of them.
    key = if reason == "FIELD_IGNORED", do: message, else: reason

    if channel.current? and (blocks? or key not in channel.warnings),
      do: post(%{channel | warnings: [key | channel.warnings]}, %{fields: fields}),
      else: channel
  end

  @doc "Adds a response, and returns those that are now in sequence, with their requests."
  @spec order(t(), map(), map()) :: {[{map(), map()}], t()}
  def order(channel, request, %{"sequence" => sequence} = response),
    do: take_ordered(put_in(channel.early[sequence], {request, response}), [])

  def order(channel, request, %{invalid: _} = response), do: {[{request, response}], channel}

  @doc "Posts to a path of the callback URL, and returns the status and the parsed body."
  @spec callback(String.t(), String.t(), map()) :: {integer(), term()} | {:error, term()}
  def callback(url, path, fields) do
    uri = URI.parse(url)
    request = {"POST", uri.path <> path, [], JSON.encode(fields)}

    with {:ok, status, _headers, body} <-
           HTTP.request(HTTP.origin(uri), request, HTTP.deadline(@poll_timeout)),
         do: {status, JSON.parse(body)}
  end

  defp take_ordered(channel, taken) do
    case pop_in(channel.early[channel.sequence]) do
      {nil, channel} -> {Enum.reverse(taken), channel}
      {next, channel} -> take_ordered(%{channel | sequence: channel.sequence + 1}, [next | taken])
    end
  end

  defp downgrade(fields) do
    Map.new(fields, fn
      {:report, %{running: true}} ->
        {:report, %{unfinished: true}}

      {:signal, wait} ->
        {:signal, Map.delete(wait, :may_follow_loser)}

      {kind, content} when kind in @step_requests ->
        {kind, Map.drop(content, [:arguments, :captured, :error_class])}

      field ->
        field
    end)
  end

  defp poll(url, index, fields) do
    case callback(url, "/workflow", Map.put(fields, :index, index)) do
      {200, {:ok, %{"repeat" => true}}} -> poll(url, index, %{})
      {200, {:ok, %{"sequence" => _} = response}} -> response
      {400, {:ok, %{"error" => %{"message" => message}}}} -> %{invalid: message}
      {410, _body} -> :suspended
      {:error, reason} -> lost(HTTP.describe(reason))
      {status, _body} -> lost("HTTP status #{status}")
    end
  end

  defp lost(cause) do
    Logger.error("a workflow's request to the proxy failed (#{cause}); check its --callback-url")
    :suspended
  end
end
