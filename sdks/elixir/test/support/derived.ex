defmodule Derived do
  @moduledoc "A struct with its own JSON encoding. Protocols are consolidated before tests load."
  @derive {JSON.Encoder, only: [:shown]}
  defstruct [:shown, :hidden]
end
