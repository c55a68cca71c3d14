defmodule Callboard.Workflow.Credentials do
  @moduledoc false
  # Keeps the credentials in an error's cause out of the journal.

  @redacted "[redacted]"
  # A key needs a qualifier, because most keys are identifiers, such as an idempotency key.
  @names "(token|jwt|secret|password|passwd|passphrase|pwd|credential|auth|authorization|cookie|" <>
           "signature|connection[-_]?string|secret_key_base|" <>
           "(api|access|account|encryption|functions|private|secret|signing|subscription)[-_]?key)"

  # Each pattern matches only the part after \K.
  @url_user ~S{://\K[^/?#\s"]+(?=@)}
  @parameter "(#{@names}|[?&](key|sig))" <> ~S{=\K("[^"]*"|'[^']*'|[^\s&;"]+)}
  @json_field @names <> ~S{" ?: ?"\K(\\.|[^"\\])+}
  @header_line ~S{^[\w-]*} <> @names <> ~S{: \K[^\r\n]+}
  @bearer_token ~S{^Bearer \K\S+$}
  @secret_text Enum.join([@url_user, @parameter, @json_field, @header_line, @bearer_token], "|")

  @doc "Replaces the texts under a credential's name, and the credentials inside other texts."
  @spec redact(term()) :: term()
  def redact(term) do
    name = ~r/#{@names}([-_]?(header|confirmation))?s?$/i
    redact(term, %{name: name, text: ~r/#{@secret_text}/im})
  end

  # The patterns are `:secret` under a credential's name.
  defp redact("", _patterns), do: ""
  defp redact(text, :secret) when is_binary(text), do: @redacted

  defp redact(text, patterns) when is_binary(text),
    do: Regex.replace(patterns.text, text, @redacted)

  defp redact([_ | _] = list, patterns) do
    if List.ascii_printable?(list),
      do: list |> to_string() |> redact(patterns) |> to_charlist(),
      else: redact_items(list, patterns)
  end

  defp redact({key, value}, :secret), do: {key, redact(value, :secret)}

  defp redact({key, value}, patterns) do
    secret? = text?(key) and to_string(key) =~ patterns.name
    {redact(key, patterns), redact(value, if(secret?, do: :secret, else: patterns))}
  end

  defp redact(tuple, patterns) when is_tuple(tuple),
    do: tuple |> Tuple.to_list() |> redact_items(patterns) |> List.to_tuple()

  # The patterns need the separators that a URI omits.
  defp redact(%URI{} = uri, %{} = patterns) do
    Map.new(Map.to_list(uri), fn
      {:userinfo, user} -> {:userinfo, redact(user, :secret)}
      {:authority, text} when is_binary(text) -> {:authority, redact_after("://", text, patterns)}
      {:query, text} when is_binary(text) -> {:query, redact_after("?", text, patterns)}
      field -> redact(field, patterns)
    end)
  end

  defp redact(%{} = map, patterns), do: Map.new(Map.to_list(map), &redact(&1, patterns))
  defp redact(term, _patterns), do: term

  defp redact_after(prefix, text, patterns),
    do: String.replace_prefix(redact(prefix <> text, patterns), prefix, "")

  # A list can be improper, as iodata is.
  defp redact_items([head | tail], patterns),
    do: [redact(head, patterns) | redact_items(tail, patterns)]

  defp redact_items(tail, patterns), do: redact(tail, patterns)

  defp text?(key),
    do: is_atom(key) or is_binary(key) or (is_list(key) and List.ascii_printable?(key))
end
