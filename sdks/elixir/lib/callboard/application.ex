defmodule Callboard.Application do
  @moduledoc false
  use Application

  Code.ensure_loaded?(:json) or raise "Callboard needs Erlang/OTP 27 or later"

  @impl true
  def start(_type, _args) do
    Supervisor.start_link([Callboard.HTTP.Pool], strategy: :one_for_one)
  end
end
