defmodule Relay.MixProject do
  use Mix.Project

  def project do
    [
      app: :relay,
      version: "0.1.0",
      elixir: "~> 1.18",
      deps: [{:callboard, path: "../../../sdks/elixir"}]
    ]
  end

  def application do
    [mod: {Relay.Application, []}]
  end
end
