defmodule Callboard.Env do
  @moduledoc false
  # Reads settings as people write them in .env files.

  @doc "Returns the option if it is present, and otherwise the variable. Blank text is `nil`."
  @spec setting(keyword(), atom(), String.t()) :: term()
  def setting(opts, key, variable), do: clean(Keyword.get(opts, key, System.get_env(variable)))

  @doc "Like `Keyword.validate!/2`, but the error does not show the values, which may be secrets."
  @spec validate!(keyword(), [atom()]) :: keyword()
  def validate!(opts, allowed) do
    case Enum.uniq(Keyword.keys(opts)) -- allowed do
      [] -> opts
      keys -> raise ArgumentError, "unknown options #{inspect(keys)}; use #{inspect(allowed)}"
    end
  end

  @spec split(String.t()) :: [String.t()]
  def split(text), do: for(part <- String.split(text, ","), part = clean(part), do: part)

  defp clean(text) when is_binary(text) do
    text = text |> String.trim_leading("\uFEFF") |> String.trim()
    text = text |> String.replace(~r/\A(["'])(.*)\1\z/s, "\\2") |> String.trim()
    if text != "", do: text
  end

  defp clean(other), do: other
end
