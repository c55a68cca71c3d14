defmodule Callboard.Struct do
  @moduledoc """
  Defines a struct with typed fields, for a state, an argument or a reply.

      defmodule Cart do
        use Callboard.Struct,
          owner: :string,
          paid_at: {:optional, :datetime},
          lines: [type: {:list, Line}, default: []]
      end

  A field is required unless it has a default or its type allows `nil`. An `:ordered_map` is a
  list of `{key, value}` pairs. Stored fields that the struct does not declare are kept in
  `:__unknown__`, and are written back. They make the struct unequal to one without them, unless the
  actor sets `unknown_fields: :hidden`.
  """

  @typedoc """
  The type of a field. A module must `use Callboard.Struct`. Two types can only be read:

    * `{:row, type}` - a row of `SELECT *`, as `%{key: _, state: _, state_version: _, tags: _}`.
    * `{:change, type}` - the argument of a projection's action, as
      `%{source: %{type: _, key: _}, revision: _, action: _, before: _, after: _}`.
  """
  @type type ::
          :any
          | :boolean
          | :integer
          | :float
          | :string
          | :decimal
          | :bytes
          | :datetime
          | :naive_datetime
          | :date
          | :time
          | :duration
          | {:enum, [atom()]}
          | {:optional | :list | :set | :row | :change, type()}
          | {:map | :ordered_map, key :: type(), value :: type()}
          | module()

  defmacro __using__(fields) do
    quote bind_quoted: [fields: fields] do
      fields = Enum.map(fields, &Callboard.Struct.field/1)
      defstruct for({name, _type, default} <- fields, do: {name, default}) ++ [__unknown__: %{}]

      @doc false
      def __callboard_fields__, do: unquote(Macro.escape(fields))
    end
  end

  @doc false
  @spec field({atom(), type() | keyword()}) :: {atom(), type(), term()}
  def field({name, opts}) when is_list(opts) do
    opts = Keyword.validate!(opts, [:type, :default])
    {name, Keyword.fetch!(opts, :type), opts[:default]}
  end

  def field({name, type}), do: {name, type, nil}

  @doc false
  @spec typed?(term()) :: boolean()
  def typed?(module) do
    is_atom(module) and Code.ensure_loaded?(module) and
      function_exported?(module, :__callboard_fields__, 0)
  end
end
