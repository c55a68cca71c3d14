defmodule Callboard.MixProject do
  use Mix.Project

  def project do
    [
      app: :callboard,
      version: "0.3.0",
      description: "Durable virtual actors",
      elixir: "~> 1.18",
      elixirc_paths: paths(Mix.env())
    ]
  end

  def application do
    [mod: {Callboard.Application, []}, extra_applications: [:logger, :crypto, :public_key, :ssl]]
  end

  defp paths(:conformance), do: ["lib", "conformance"]
  defp paths(:test), do: ["lib", "test/support"]
  defp paths(_env), do: ["lib"]
end
