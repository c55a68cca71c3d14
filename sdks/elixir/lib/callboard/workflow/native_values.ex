defmodule Callboard.Workflow.NativeValues do
  @moduledoc false
  # Finds the clocks and random values that a workflow's module uses outside its steps. It reads
  # the expanded code of `run/2`, and of the functions of that module which it calls.

  alias Callboard.Workflow
  alias Callboard.Workflow.{Branch, Execution}

  @typedoc "The reason and the message of a warning."
  @type finding :: {String.t(), String.t()}

  # `System.monotonic_time` is missing, because it usually only measures.
  @clocks [
    {DateTime, :utc_now},
    {DateTime, :now},
    {DateTime, :now!},
    {NaiveDateTime, :utc_now},
    {NaiveDateTime, :local_now},
    {Date, :utc_today},
    {Time, :utc_now},
    {System, :system_time},
    {System, :os_time},
    {:erlang, :system_time},
    {:os, :system_time}
  ]
  @randoms [
    {:crypto, :strong_rand_bytes},
    {System, :unique_integer},
    {:erlang, :unique_integer},
    {Ecto.UUID, :generate},
    {UUID, :uuid4}
  ]
  # A replay repeats these if the function has called `:rand.seed`.
  @seedable [{:rand, :uniform}, {Enum, :random}, {Enum, :shuffle}, {Enum, :take_random}]
  # These run their functions outside steps. Any other function may end up in a step.
  @runners [Enum, Map, List, Branch]

  defmacro __before_compile__(env) do
    calls = calls_of(env.module, [{:run, 2}], [])
    seeded? = List.keymember?(calls, {:rand, :seed}, 0)
    randoms = if seeded?, do: @randoms, else: @randoms ++ @seedable

    findings =
      describe(env, calls, @clocks, "NATIVE_CLOCK", "use now!, or monotonic time for a metric") ++
        describe(env, calls, randoms, "NATIVE_RANDOM", "generate the value in a step")

    quote do
      @doc false
      def __callboard_native_values__, do: unquote(findings)
    end
  end

  @doc "Gives the run the warnings about its module."
  @spec warn(Workflow.t(), module()) :: :ok
  def warn(wf, module) do
    Enum.each(module.__callboard_native_values__(), fn {reason, message} ->
      Execution.warn(wf, reason, message)
    end)
  end

  defp describe(env, calls, functions, reason, remedy) do
    found = Enum.filter(calls, fn {function, _line} -> function in functions end)

    for {{module, name}, line} <- Enum.take(found, 1) do
      {reason,
       "#{Path.basename(env.file)}:#{line} uses #{inspect(module)}.#{name} outside a step, so a " <>
         "replay gets another value; #{remedy}"}
    end
  end

  # Returns the remote calls of these functions, and of the local ones that they call.
  defp calls_of(_module, [], _seen), do: []

  defp calls_of(module, [function | rest], seen) do
    {local, remote} =
      if function in seen,
        do: {[], []},
        else: module |> bodies(function) |> walk(false) |> Enum.split_with(&is_atom(elem(&1, 0)))

    remote ++ calls_of(module, rest ++ local, [function | seen])
  end

  defp bodies(module, function) do
    case Module.get_definition(module, function) do
      {:v1, _kind, _meta, clauses} -> Enum.map(clauses, &elem(&1, 3))
      _other -> []
    end
  end

  # Returns `{name, arity}` for a local call, and `{{module, name}, line}` for a remote one.
  defp walk({kind, _meta, _code}, false) when kind in [:fn, :&], do: []
  defp walk({:fn, _meta, clauses}, true), do: walk(clauses, false)

  defp walk({:&, _meta, [{:/, _, [{name, _, _}, arity]}]}, true) when is_atom(name),
    do: [{name, arity}]

  defp walk({{:., _, [module, name]}, meta, args}, _runs?) when is_atom(module) do
    runs? = module in @runners or {module, name} == {Workflow, :race!}
    [{{module, name}, meta[:line]} | walk(args, runs?)]
  end

  # The function that holds the default arguments of another one.
  defp walk({:super, meta, args}, _runs?),
    do: [{elem(meta[:super], 1), length(args)} | walk(args, false)]

  defp walk({name, _meta, args}, _runs?) when is_atom(name) and is_list(args),
    do: [{name, length(args)} | walk(args, false)]

  defp walk({callee, _meta, args}, _runs?), do: walk([callee, args], false)
  defp walk({left, right}, runs?), do: walk([left, right], runs?)
  defp walk(list, runs?) when is_list(list), do: Enum.flat_map(list, &walk(&1, runs?))
  defp walk(_leaf, _runs?), do: []
end
