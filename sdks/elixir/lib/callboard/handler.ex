defmodule Callboard.Handler do
  @moduledoc """
  Answers the requests of `callboard proxy` inside your own web server, such as a Plug.
  `Callboard.Endpoint` is a server around this module.
  """

  alias Callboard.{Definition, Env, JSON, Signature, Turn}

  @derive {Inspect, only: []}
  defstruct [:types, :manifest, :keys, :build]

  @type t :: %__MODULE__{}
  @type response :: {status :: pos_integer(), json :: binary()}

  @doc """
  Validates the actors and builds a handler.

    * `:actors` (required) - the modules that `use Callboard.Actor`, `Callboard.Workflow` or
      `Callboard.ResumableStream`.
    * `:secret` - by default `CALLBOARD_ENDPOINT_SECRET`. It is required. `:none` accepts unsigned
      requests, which is safe only on loopback.
    * `:version` - the version of your code for rollouts, by default `CALLBOARD_HOST_VERSION`.
  """
  @spec new(keyword()) :: t()
  def new(opts) do
    opts = Env.validate!(opts, [:actors, :secret, :version])
    actors = opts[:actors] || raise ArgumentError, "the option :actors is required"
    types = Enum.map(actors, &Definition.new/1)
    version = Env.setting(opts, :version, "CALLBOARD_HOST_VERSION")

    %__MODULE__{
      types: Definition.index(types, "type"),
      manifest: JSON.encode(%{version: version, types: Enum.map(types, & &1.manifest)}),
      build: build(for %{workflow: %{}, module: module} <- types, do: module),
      keys: keys(Env.setting(opts, :secret, "CALLBOARD_ENDPOINT_SECRET"))
    }
  end

  @doc """
  Answers one request. Header names must be in lower case, and `body` must be the unparsed body.

  The turn is killed if the calling process ends, or receives the message given as `:cancel_on`.
  """
  @spec handle(t(), String.t(), Enumerable.t(), binary(), keyword()) :: response()
  def handle(%__MODULE__{} = handler, method, headers, body, opts \\ []) do
    case {authenticate(handler.keys, Map.new(headers), body), method} do
      {:ok, "GET"} -> {200, handler.manifest}
      {:ok, "POST"} -> run(handler, JSON.parse(body), opts[:cancel_on] || make_ref())
      {:ok, _other} -> reject(405, "the method must be GET or POST")
      {{:error, message}, _method} -> reject(401, message)
    end
  end

  @doc "Returns optional headers for the response to a GET. They reveal a deploy without a version."
  @spec manifest_headers(t()) :: [{String.t(), String.t()}]
  def manifest_headers(handler),
    do: if(handler.build, do: [{"callboard-build", handler.build}], else: [])

  @doc false
  @spec reject(pos_integer(), String.t()) :: response()
  def reject(status, message), do: {status, JSON.encode(%{message: message})}

  defp build([]), do: nil

  defp build(workflows),
    do: workflows |> Enum.map(& &1.module_info(:md5)) |> :erlang.md5() |> Base.encode16()

  defp keys(nil), do: raise(ArgumentError, "set CALLBOARD_ENDPOINT_SECRET or the option :secret")
  defp keys(:none), do: :none
  defp keys(secrets), do: Signature.keys(secrets)

  # Any web page can make a browser post to loopback.
  defp authenticate(:none, %{"origin" => _}, _body), do: {:error, "browsers may not run turns"}
  defp authenticate(:none, _headers, _body), do: :ok
  defp authenticate(keys, headers, body), do: Signature.verify(keys, headers, body)

  defp run(handler, {:ok, %{"actor" => %{"type" => type}, "action" => action} = turn}, cancel)
       when is_binary(type) and is_binary(action) do
    case Turn.run(handler.types[type], turn, cancel) do
      {:ok, result} -> {200, result}
      {:aborted, message} -> reject(503, message)
    end
  end

  defp run(_handler, _json, _cancel), do: reject(400, "the body is not a turn in JSON")
end
