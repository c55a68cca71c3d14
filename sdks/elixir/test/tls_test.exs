defmodule Callboard.TLSTest do
  use ExUnit.Case, async: true

  @token String.duplicate("0123456789abcdef", 4)
  @moduletag :tmp_dir

  defp start_node(dir) do
    binary = System.find_executable(System.get_env("CALLBOARD", "callboard"))

    for name <- ~w(own other),
        do: {_, 0} = System.cmd(binary, ~w(certs #{name} --client web -q), cd: dir)

    File.write!("#{dir}/admin.key", @token)
    File.chmod!("#{dir}/admin.key", 0o600)

    settings = [
      LISTEN__TLS_CERT: "own/server.pem",
      LISTEN__TLS_KEY: "own/server.key",
      LISTEN__TLS_CLIENT_CA: "own/ca.pem",
      ACCESS__REQUIRED: "true",
      ACCESS__ADMIN_KEY_FILE: "admin.key"
    ]

    env = for {name, value} <- settings, do: {~c"CALLBOARD__#{name}", ~c"#{value}"}
    args = ~w(dev --ephemeral --port 0 --admin-port 0 --output json -q -- cat)

    node =
      Port.open({:spawn_executable, binary}, [:binary, line: 200, args: args, env: env, cd: dir])

    assert_receive {^node, {:data, {:eol, ~s(  "address": "127.0.0.1:) <> rest}}}
    elem(Integer.parse(rest), 0)
  end

  test "the node's certificate and name are verified, and the token is sent", %{tmp_dir: dir} do
    on_exit(fn -> File.rm_rf!(dir) end)
    port = start_node(dir)
    good = [server: "localhost:#{port}", ca: "#{dir}/own/ca.pem", token: @token]
    client = &Callboard.Client.new(Keyword.merge(good, &1))
    publish = &Callboard.publish("news", 1, client: client.(&1))

    assert {:ok, subscription} = Callboard.subscribe("news", client: client.([]))
    assert publish.([]) == :ok
    assert_receive {:callboard, ^subscription, {:message, %{data: 1}}}
    assert publish.(token: fn -> @token <> "\n" end) == :ok
    assert {:error, %{code: :unauthenticated}} = publish.(token: nil)
    assert {:error, %{reason: "TLS_FAILED"}} = publish.(ca: "#{dir}/other/ca.pem")

    assert {:error, %{reason: "TLS_FAILED"}} =
             publish.(ca: nil, server: "https://localhost:#{port}")

    certificate = [token: nil, cert: "#{dir}/own/web.pem", cert_key: "#{dir}/own/web.key"]
    assert {:error, %{code: :permission_denied}} = publish.(certificate)

    unlisted = Link.start(client.([]), :open, {127, 0, 0, 2})
    assert {:error, %{reason: "TLS_FAILED"} = error} = publish.(server: unlisted)
    assert error.message =~ "hostname_check_failed"
  end
end
