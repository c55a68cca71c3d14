defmodule Callboard.Client do
  @moduledoc """
  The addresses and credentials of a cluster. A client is a value that any process can use.

  `Callboard` builds its default client from `config :callboard, client: options` on first use.
  Pass another one as the option `:client`.
  """

  alias Callboard.{Env, HTTP}

  @files [
    {:ca, "CALLBOARD_CA", :cacertfile},
    {:cert, "CALLBOARD_CERT", :certfile},
    {:cert_key, "CALLBOARD_CERT_KEY", :keyfile}
  ]

  @derive {Inspect, only: [:origins, :system]}
  defstruct [:origins, :current, :token, :system]

  @type t :: %__MODULE__{}

  @doc """
  Builds a client. Each option except `:system` defaults to its variable, such as `CALLBOARD_CA`.

    * `:server` - the nodes, separated by commas. The default is `"127.0.0.1:7070"`. `https://` or
      a certificate option enables TLS.
    * `:token` - an API key or JWT, or a function that returns one for each attempt. It requires
      TLS, unless the address is on loopback or starts with `http://`.
    * `:ca` - a PEM file of CAs to trust instead of the system's.
    * `:cert`, `:cert_key` - the PEM files of a client certificate.
    * `:system` - by default `"default"`.
  """
  @spec new(keyword()) :: t()
  def new(opts \\ []) do
    Env.validate!(opts, [:server, :token, :ca, :cert, :cert_key, :system])
    servers = Env.split(Env.setting(opts, :server, "CALLBOARD_SERVER") || "127.0.0.1:7070")
    if servers == [], do: raise(ArgumentError, "CALLBOARD_SERVER or :server has no address")
    tls = tls_files(opts)
    tls? = tls != [] or Enum.any?(servers, &(&1 =~ ~r{\Ahttps://}i))
    token = Env.setting(opts, :token, "CALLBOARD_TOKEN")
    if token && not tls?, do: Enum.each(servers, &check_plaintext!/1)

    %__MODULE__{
      origins: Enum.map(servers, &HTTP.origin(parse(&1, tls?), tls)),
      current: :atomics.new(1, []),
      token: token,
      system: opts[:system] || "default"
    }
  end

  @doc false
  @spec default() :: t()
  def default do
    with nil <- :persistent_term.get(__MODULE__, nil) do
      client = new(Application.get_env(:callboard, :client, []))
      :persistent_term.put(__MODULE__, client)
      client
    end
  end

  defp tls_files(opts) do
    for {key, variable, option} <- @files, path = Env.setting(opts, key, variable) do
      File.regular?(path) or raise ArgumentError, "#{variable} or :#{key} is not a readable file"
      {option, to_charlist(path)}
    end
  end

  defp check_plaintext!(address) do
    if not (address =~ ~r{\Ahttp://}i or loopback?(parse(address, false).host)) do
      raise ArgumentError,
            "the token would be sent to #{address} without TLS; " <>
              "start the address with https://, or with http:// to allow plaintext"
    end
  end

  defp loopback?(host) do
    case :inet.parse_strict_address(to_charlist(host)) do
      {:ok, ip} -> match?({127, _, _, _}, ip) or ip == {0, 0, 0, 0, 0, 0, 0, 1}
      {:error, _reason} -> String.downcase(host) == "localhost"
    end
  end

  defp parse(address, tls?) do
    scheme = if tls?, do: "https", else: "http"

    with {:ok, uri} <- URI.new(if address =~ "://", do: address, else: "//" <> address),
         uri = %{uri | scheme: uri.scheme || scheme, port: uri.port || 7070},
         %{scheme: ^scheme, host: <<_, _::binary>>, userinfo: nil} <- uri,
         true <- uri.path in [nil, "/"] and uri.port in 1..65_535 do
      uri
    else
      _invalid ->
        raise ArgumentError, "the server #{inspect(address)} must be [#{scheme}://]HOST:PORT"
    end
  end
end
