defmodule Callboard.Workflow.Undo do
  @moduledoc false
  # Checks the value that an `:undo` function returns.

  alias Callboard.Workflow.Outcome

  @doc """
  Raises if the undo of a step has failed. Nothing reads its value, so an unnoticed error, such as
  that of `File.rm_rf/1` or of an `Ecto.Multi`, would skip the compensation.
  """
  @spec check_step!(term()) :: term()
  def check_step!(value)
      when value == :error or (tuple_size(value) > 2 and elem(value, 0) == :error),
      do: Outcome.unwrap!({:error, value})

  def check_step!(value), do: Outcome.unwrap!(value)

  @doc "Returns the compensating call from the undo of the call or the child `operation`."
  @spec check_call!(term(), String.t()) :: {Callboard.actor(), Callboard.request()} | nil
  def check_call!(nil, _operation), do: nil

  def check_call!({actor, request}, _operation) when actor not in [:ok, :error],
    do: {actor, request}

  # Callers see only the first line of the message.
  def check_call!(other, operation) do
    raise "the :undo of #{inspect(operation)} must return the compensating {actor, request}, " <>
            "or nil, because it belongs to a call or a child; move other work into an action" <>
            "\nit returned #{inspect(other)}"
  end
end
