defmodule Callboard.Milliseconds do
  @moduledoc false
  # Converts delays, times and timeouts to the milliseconds that a node accepts. It rounds up, so
  # that nothing runs early.

  @max_delay :timer.hours(100 * 366 * 24)
  @max_timeout :timer.hours(24)
  # The last millisecond of the year 9999.
  @max_due_at 253_402_300_799_999

  @doc "Converts milliseconds or a `Duration`. `name` is the option, for the error."
  @spec of!(term(), atom()) :: integer()
  def of!(ms, _name) when is_integer(ms), do: ms

  def of!(%Duration{year: 0, month: 0, microsecond: {microseconds, _digits}} = time, _name) do
    hours = (time.week * 7 + time.day) * 24 + time.hour
    ((hours * 60 + time.minute) * 60 + time.second) * 1000 + round_up(microseconds)
  end

  def of!(other, name) do
    raise ArgumentError,
          ":#{name} must be in milliseconds, or a Duration without years and months, " <>
            "got: #{inspect(other)}"
  end

  @doc "Returns the field for the option `:delay` or `:at`, if there is one."
  @spec due!(keyword()) :: %{optional(:delay_ms | :due_at_ms) => non_neg_integer()}
  def due!(opts) do
    case opts |> Keyword.take([:delay, :at]) |> Map.new() do
      %{delay: _, at: _} -> raise ArgumentError, "pass either :delay or :at, not both"
      %{delay: delay} -> %{delay_ms: delay!(delay)}
      %{at: time} -> %{due_at_ms: due_at!(time)}
      %{} -> %{}
    end
  end

  @doc "Limits a timeout to the longest that a node accepts."
  @spec timeout!(term()) :: pos_integer()
  def timeout!(:infinity), do: @max_timeout

  def timeout!(timeout) do
    case of!(timeout, :timeout) do
      ms when ms > 0 -> min(ms, @max_timeout)
      _other -> raise ArgumentError, ":timeout must be positive, got: #{inspect(timeout)}"
    end
  end

  defp delay!(delay) do
    if delay == :infinity or of!(delay, :delay) > @max_delay do
      raise ArgumentError,
            ":delay must be finite and at most 100 years; " <>
              "for a call that never happens, omit the call or use :cancel_timer"
    end

    max(of!(delay, :delay), 0)
  end

  defp due_at!(%DateTime{} = time),
    do: time |> DateTime.to_unix(:microsecond) |> round_up() |> max(0) |> min(@max_due_at)

  defp due_at!(other), do: raise(ArgumentError, ":at must be a DateTime, got: #{inspect(other)}")

  defp round_up(microseconds), do: Integer.floor_div(microseconds + 999, 1000)
end
