defmodule Callboard.Proto do
  @moduledoc false
  # A protobuf message as a list of numbered fields. It supports only integers and binaries.

  import Bitwise

  @varint 0
  @delimited 2

  @type fields :: [{pos_integer(), non_neg_integer() | binary() | fields() | nil}]

  @doc "A list is a nested message, and `nil` is omitted."
  @spec encode(fields()) :: binary()
  def encode(fields),
    do: for({number, value} <- fields, value, into: "", do: field(number, value))

  @doc "Returns the fields up to the first one that is malformed or has another type."
  @spec decode(term()) :: fields()
  def decode(bytes) do
    with {tag, rest} <- read_varint(bytes),
         {integer, rest} <- read_varint(rest),
         {value, rest} <- read_value(tag &&& 7, integer, rest) do
      [{tag >>> 3, value} | decode(rest)]
    else
      :error -> []
    end
  end

  @spec get(fields(), pos_integer(), term()) :: term()
  def get(fields, number, default), do: elem(List.keyfind(fields, number, 0, {0, default}), 1)

  @spec messages(fields(), pos_integer()) :: [fields()]
  def messages(fields, number), do: for({^number, bytes} <- fields, do: decode(bytes))

  defp field(number, value) when is_integer(value),
    do: varint(number <<< 3 ||| @varint) <> varint(value)

  defp field(number, value) when is_list(value), do: field(number, encode(value))

  defp field(number, value),
    do: varint(number <<< 3 ||| @delimited) <> varint(byte_size(value)) <> value

  defp varint(n) when n < 128, do: <<n>>
  defp varint(n), do: <<1::1, n::7>> <> varint(n >>> 7)

  defp read_varint(<<0::1, n::7, rest::binary>>), do: {n, rest}

  defp read_varint(<<1::1, low::7, rest::binary>>),
    do: with({high, rest} <- read_varint(rest), do: {high <<< 7 ||| low, rest})

  defp read_varint(_other), do: :error

  defp read_value(@varint, integer, rest), do: {integer, rest}

  defp read_value(@delimited, size, rest) when size <= byte_size(rest),
    do: :erlang.split_binary(rest, size)

  defp read_value(_type, _integer, _rest), do: :error
end
