defmodule Callboard.Signature do
  @moduledoc false
  # Verifies the proxy's Standard Webhooks signatures.

  @tolerance_seconds 300
  @min_key_bytes 16

  @spec keys(String.t()) :: [binary()]
  def keys(secrets) do
    keys = Enum.map(Callboard.Env.split(secrets), &key/1)

    if keys == [] or Enum.any?(keys, &(byte_size(&1) < @min_key_bytes)),
      do: raise(ArgumentError, "the endpoint secret must have at least #{@min_key_bytes} bytes")

    keys
  end

  @spec verify([binary()], map(), binary()) :: :ok | {:error, String.t()}
  def verify(keys, %{"webhook-id" => id, "webhook-timestamp" => time} = headers, body) do
    given = String.split(headers["webhook-signature"] || "", " ")
    expected = Enum.map(keys, &sign(&1, [id, ?., time, ?., body]))

    cond do
      not Enum.any?(for a <- given, b <- expected, do: equal?(a, b)) ->
        {:error, "wrong signature; give the proxy the same CALLBOARD_ENDPOINT_SECRET"}

      not recent?(Integer.parse(time)) ->
        {:error, "the timestamp is more than #{@tolerance_seconds} s off; check the clocks"}

      true ->
        :ok
    end
  end

  def verify(_keys, _headers, _body),
    do: {:error, "the request is not signed; set CALLBOARD_ENDPOINT_SECRET for the proxy"}

  defp key("whsec_" <> encoded) do
    case Base.decode64(encoded, padding: false) do
      {:ok, key} -> key
      :error -> raise ArgumentError, "the endpoint secret is not base64 after whsec_"
    end
  end

  defp key(text), do: text

  defp sign(key, data), do: "v1," <> Base.encode64(:crypto.mac(:hmac, :sha256, key, data))
  defp equal?(a, b), do: byte_size(a) == byte_size(b) and :crypto.hash_equals(a, b)

  defp recent?({seconds, ""}), do: abs(System.os_time(:second) - seconds) <= @tolerance_seconds
  defp recent?(_invalid), do: false
end
