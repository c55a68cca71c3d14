defmodule Callboard.Retry do
  @moduledoc false
  # Repeats a client's request until its deadline, and moves to the next node when one fails.

  alias Callboard.{Client, Error, HTTP}

  @first_pause 20
  @max_pause 2_000
  # A node deduplicates for 10 minutes, so a later retry could apply a call twice.
  @retry_window :timer.minutes(9)
  @node_failures ~w(CONNECTION_LOST TLS_FAILED SHUTTING_DOWN LEASE_LOST NOT_OWNER STORE_UNAVAILABLE)
  @unknown_outcomes ~w(CONNECTION_LOST CANCELLED DEADLINE_EXCEEDED INTERNAL LEASE_LOST
                       OUTCOME_UNKNOWN STORE_UNAVAILABLE)
  @earlier_attempt "an earlier attempt may have run, so a retry needs the same idempotency key; " <>
                     "the last attempt failed: "

  @doc "Calls `attempt` with a node until it succeeds. Only a request without effects may omit the deadline."
  @spec run(Client.t(), HTTP.deadline(), (HTTP.origin() -> Callboard.result())) ::
          Callboard.result()
  def run(client, :infinity, attempt), do: run(client, :infinity, attempt, @first_pause, false)

  def run(client, deadline, attempt),
    do: run(client, min(deadline, HTTP.deadline(@retry_window)), attempt, @first_pause, false)

  @doc "Removes the advice about idempotency keys from the result of a call that has no effect."
  @spec read_only(Callboard.result()) :: Callboard.result()
  def read_only({:error, %Error{kind: :platform, message: @earlier_attempt <> message} = error}),
    do: {:error, %{error | message: message}}

  def read_only(result), do: result

  defp run(client, deadline, attempt, backoff, may_have_run) do
    index = :atomics.get(client.current, 1)

    with {:error, error} <- attempt.(Enum.at(client.origins, index)) do
      # Concurrent calls that fail on the same node move on by only one node.
      if error.kind == :platform and error.reason in @node_failures,
        do:
          :atomics.compare_exchange(
            client.current,
            1,
            index,
            rem(index + 1, length(client.origins))
          )

      pause = max(error.retry_after, Enum.random(div(backoff, 2)..backoff))

      if error.retry and pause < HTTP.remaining(deadline) do
        Process.sleep(pause)
        may_have_run = may_have_run or unknown_outcome?(error)
        run(client, deadline, attempt, min(backoff * 2, @max_pause), may_have_run)
      else
        {:error, final(error, may_have_run)}
      end
    end
  end

  defp unknown_outcome?(error), do: error.kind == :platform and error.reason in @unknown_outcomes

  defp final(%Error{kind: :platform, reason: "CONNECTION_LOST"} = error, _may_have_run),
    do: %{error | code: :deadline_exceeded, reason: "DEADLINE_EXCEEDED"}

  # A refusal says that the call was not run, which is true only of the last attempt.
  defp final(%Error{kind: :platform} = error, true),
    do: %{error | message: @earlier_attempt <> error.message}

  defp final(error, _may_have_run), do: error
end
