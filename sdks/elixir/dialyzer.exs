# `mix run dialyzer.exs CACHE` runs Dialyzer on the SDK. The cached PLT has only the modules that
# the SDK calls, because one of all OTP and Elixir modules takes minutes to build.
Enum.each([:dialyzer, :syntax_tools], &Mix.ensure_application!/1)
own = Application.spec(:callboard, :modules)

called =
  for module <- own,
      {:ok, {_, imports: imports}} = :beam_lib.chunks(:code.which(module), [:imports]),
      {callee, _name, _arity} <- imports,
      callee not in own,
      uniq: true,
      do: elem(:code.get_object_code(callee), 2)

plt = ~c"#{hd(System.argv())}/elixir-#{:erlang.phash2(Enum.sort(called))}.plt"

if not File.exists?(plt) do
  :dialyzer.run(analysis_type: :plt_build, files: called, output_plt: plt ++ ~c".new")
  File.rename!("#{plt}.new", plt)
end

warnings =
  :dialyzer.run(
    plts: [plt],
    files: Enum.map(own, &:code.which/1),
    warnings: [:no_unknown, :no_undefined_callbacks]
  )

Enum.each(warnings, &IO.puts(:dialyzer.format_warning(&1)))
if warnings != [], do: System.halt(1)
