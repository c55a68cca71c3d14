defmodule Relay.Application do
  @moduledoc false
  use Application

  @impl true
  def start(_type, _args) do
    children = [{Callboard.Endpoint, actors: [Relay, Values]}]
    Supervisor.start_link(children, strategy: :one_for_one)
  end
end
