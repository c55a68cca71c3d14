defmodule Incrementor.MixProject do
  use Mix.Project

  def project do
    [
      app: :incrementor,
      version: "0.1.0",
      elixir: "~> 1.18",
      deps: [{:callboard, path: "../../../sdks/elixir"}]
    ]
  end

  def application do
    [mod: {Incrementor.Application, []}]
  end
end
