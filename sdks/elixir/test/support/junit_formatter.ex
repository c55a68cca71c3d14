defmodule JUnitFormatter do
  @moduledoc "Writes the results to $JUNIT_FILE."
  use GenServer

  @impl true
  def init(_opts), do: {:ok, []}

  @impl true
  def handle_cast({:test_finished, test}, cases) do
    name =
      String.replace("#{inspect(test.module)} #{test.name}", ~w(& < "), fn <<c>> -> "&##{c};" end)

    {:noreply, [cases, ~s(<testcase name="#{name}">#{outcome(test.state)}</testcase>\n)]}
  end

  def handle_cast({:suite_finished, _times}, cases) do
    if path = System.get_env("JUNIT_FILE"),
      do: File.write!(path, "<testsuite>#{cases}</testsuite>")

    {:noreply, cases}
  end

  def handle_cast(_event, cases), do: {:noreply, cases}

  defp outcome(nil), do: ""
  defp outcome({kind, _reason}) when kind in [:skipped, :excluded], do: "<skipped/>"
  defp outcome(_failed), do: "<failure/>"
end
