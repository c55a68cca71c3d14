<script lang="ts">
  import { figure, pendingOf, readConnectors } from "../lib/connectors";
  import { moment, rate } from "../lib/format";
  import { poll } from "../lib/live.svelte";
  import { link } from "../lib/route.svelte";
  import ConnectorState from "../parts/ConnectorState.svelte";
  import NoConnectorProcess from "../parts/NoConnectorProcess.svelte";
  import Panel from "../parts/Panel.svelte";
  import Table from "../parts/Table.svelte";
  import Text from "../parts/Text.svelte";

  const listed = poll(() => true, (_, options) => readConnectors(options), 2_000);
</script>

<NoConnectorProcess connectors={listed.data} />
<Panel title="Connectors" note={listed.data && `All systems. Running processes: ${listed.data.processes}`}>
  <Table
    columns={[["Name", 13], ["State", 6.5], ["Events/s", 5.5, "num"], ["Lag", 6, "num"], ["Pending", 6, "num"], ["Cause or last error"]]}
    rows={listed.data?.all}
    key={({ name }) => name}
    source={listed}
    empty="No connectors. Run callboard-connect, and define them with callboard connectors apply."
  >
    {#snippet cells({ name, kind, broker, system, state, status })}
      <td>
        <a href={link("connector", { system, key: name })}><Text text={name} /></a>
        <small class="dim"><Text text="{broker} {kind} in {system}" /></small>
      </td>
      <td><ConnectorState {state} /></td>
      <td class="num">{rate(status?.rate)}</td>
      <td class="num">{figure(status?.lag)}</td>
      <td class="num">{pendingOf(kind, status)}</td>
      <td class={{ dim: !status?.cause }}>
        <Text text={status?.cause ?? (status?.last_error ? `${moment(status.last_error.at_ms)}: ${status.last_error.message}` : "")} />
      </td>
    {/snippet}
  </Table>
</Panel>
