defmodule Relay.Application do
  @moduledoc false
  use Application

  @impl true
  def start(_type, _args) do
    actors =
      if System.get_env("SCRIPT_DIRECTORY"), do: [Script, Tokens, Writer], else: [Relay, Values]

    children = [{Callboard.Endpoint, actors: actors}]
    Supervisor.start_link(children, strategy: :one_for_one)
  end
end
