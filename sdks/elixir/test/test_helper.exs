for {"CALLBOARD_" <> _ = name, _value} <- System.get_env(), do: System.delete_env(name)

ExUnit.start(
  assert_receive_timeout: 30_000,
  timeout: 180_000,
  capture_log: true,
  formatters: [ExUnit.CLIFormatter, JUnitFormatter]
)
