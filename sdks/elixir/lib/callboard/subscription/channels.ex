defmodule Callboard.Subscription.Channels do
  @moduledoc false
  # The feed of a subscription to channels.

  @behaviour Callboard.Subscription
  alias Callboard.JSON

  @max_owner_queue 10_000

  defstruct [:names, :cursor]

  @impl true
  def request(feed, system) do
    resume = if feed.cursor, do: [last_event_id: feed.cursor], else: []
    query = [system: system] ++ Enum.map(feed.names, &{:channel, &1}) ++ resume
    {"GET", "/v1/channels?" <> URI.encode_query(query, :rfc3986), ""}
  end

  @impl true
  def event(feed, name, id, json) do
    cursor = id || feed.cursor
    {events(name, cursor, json), %{feed | cursor: cursor}}
  end

  @impl true
  def max_owner_queue, do: @max_owner_queue

  defp events("subscribed", _cursor, _json), do: [:subscribed]
  defp events("missed", _cursor, json), do: [{:missed, json["messages"]}]

  defp events("message", cursor, json) do
    %{"channel" => channel, "message" => data} = json
    id = cursor |> String.split("/", parts: 2) |> List.last()
    [{:message, %{channel: channel, data: JSON.load!(data, "message"), id: id, cursor: cursor}}]
  end

  defp events(_other, _cursor, _json), do: []
end
