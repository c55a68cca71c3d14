defmodule Callboard.Workflow.Cause do
  @moduledoc false
  # Stores the application's own exception, or the reason of its `{:error, reason}`, with the error
  # of a step or a child run.

  @bytes_max 16 * 1024
  @prefix "elixir:"
  # The version of the external term format, and the tag of an uncompressed map.
  @map_header <<131, 116>>

  @redacted "[redacted]"
  # The `:term` of an error such as KeyError can be a whole configuration.
  @secret_names ~w(url uri userinfo req request conn config options opts term)
  @secret_suffixes ~w(header cookie auth authorization token password passwordconfirmation secret
                      credential connectionstring apikey accesskey privatekey secretkey
                      requestbody requesturl)

  @doc "Omits the largest fields of a struct until it fits. Returns `nil` for other large terms."
  @spec dump(term()) :: String.t() | nil
  def dump(nil), do: nil
  def dump(cause), do: encode(data(cause, false))

  @doc "Returns `nil` for an exception whose module this program lacks."
  @spec load(String.t() | nil) :: term()
  def load(text) do
    # Only hosts write this text. With :safe, a replay would depend on which modules are loaded.
    with @prefix <> encoded <- text,
         {:ok, @map_header <> _ = binary} <- Base.decode64(encoded) do
      case data(:erlang.binary_to_term(binary), false) do
        %module{} = stored when is_exception(stored) -> struct(module, Map.from_struct(stored))
        stored -> Map.get(stored, :reason)
      end
    else
      _other -> nil
    end
  rescue
    _unknown in [ArgumentError, UndefinedFunctionError] -> nil
  end

  defp encode(cause) do
    stored = if is_exception(cause), do: cause, else: %{reason: cause}
    text = @prefix <> Base.encode64(:erlang.term_to_binary(stored))
    if byte_size(text) <= @bytes_max, do: text, else: shrink(cause)
  end

  defp shrink(%_module{} = cause) do
    case Enum.reject(Map.to_list(cause), fn {_name, value} -> is_atom(value) end) do
      [] -> nil
      fields -> encode(%{cause | elem(Enum.max_by(fields, &:erlang.external_size/1), 0) => nil})
    end
  end

  defp shrink(_cause), do: nil

  # Redacts each text that looks like a credential, or is below a key that suggests one.
  defp data(text, secret?) when is_binary(text),
    do: if(secret? or secret_text?(text), do: @redacted, else: text)

  defp data(term, _secret?)
       when is_atom(term) or is_number(term) or is_bitstring(term) or term == [],
       do: term

  defp data([head | tail] = list, secret?) do
    if secret? and List.ascii_printable?(list),
      do: to_charlist(@redacted),
      else: [data(head, secret?) | data(tail, secret?)]
  end

  defp data({key, value}, secret?),
    do: {data(key, false), data(value, secret? or secret_name?(key))}

  defp data(term, secret?) when is_tuple(term),
    do: term |> Tuple.to_list() |> Enum.map(&data(&1, secret?)) |> List.to_tuple()

  defp data(term, secret?) when is_map(term), do: Map.new(Map.to_list(term), &data(&1, secret?))

  # Functions, processes, ports and references mean nothing in a replay.
  defp data(_term, _secret?), do: nil

  defp secret_name?(key) when is_atom(key) or is_binary(key) do
    name = key |> to_string() |> String.downcase(:ascii) |> String.replace(["_", "-"], "")

    name in @secret_names or
      String.ends_with?(String.replace_suffix(name, "s", ""), @secret_suffixes)
  end

  defp secret_name?(_key), do: false

  defp secret_text?(text),
    do: text =~ ~r"://[^/\s]*@|^Bearer |(password|pwd|token|secret|api.?key)="i
end
