<!-- The indexes with their build progress, and the declared queries. -->
<script lang="ts">
  import type { ListIndexesResponse } from "../gen/callboard/control/v1/queries_pb";
  import type { Polled } from "../lib/live.svelte";
  import { progress } from "../lib/queries";
  import { scoped } from "../lib/session.svelte";
  import Panel from "./Panel.svelte";
  import Table from "./Table.svelte";
  import Text from "./Text.svelte";

  const { source, choose }: { source: Polled<ListIndexesResponse>; choose: (type: string, name: string, sql: string) => void } = $props();
  // While an index is being replaced, two have the same name.
  const indexes = $derived(source.data?.indexes.map((index, at) => ({ ...index, at })));
  const queries = $derived(source.data?.queries);
</script>

<Panel title="Declared queries" class="capped" empty={queries?.length === 0 && scoped("No declared queries.")}>
  <Table columns={[["Type", 10], ["Name", 12], ["Query"]]} rows={queries} key={(it) => `${it.type}/${it.definition?.name}`} {source} empty="">
    {#snippet cells({ type, definition })}
      <td><Text text={type} /></td>
      <td><button class="row" onclick={() => choose(type, definition?.name ?? "", definition?.sql ?? "")}><Text text={definition?.name} /></button></td>
      <td class="mono"><Text text={definition?.sql.replace(/\s*\n\s*/g, " ")} /></td>
    {/snippet}
  </Table>
</Panel>
<Panel title="Indexes" class="capped" empty={indexes?.length === 0 && scoped("No indexes.")}>
  <Table columns={[["Type", 10], ["Name", 12], ["Fields"], ["Status"]]} rows={indexes} key={({ at }) => at} {source} empty="">
    {#snippet cells({ type, definition, build })}
      <td><Text text={type} /></td>
      <td><Text text={definition?.name} /></td>
      <td class="mono"><Text text={definition?.fields} /></td>
      <td>
        <span class={["badge", build?.error ? "bad" : build ? "busy" : "good"]}>{build ? "building" : "ready"}</span>
        <Text text={build && progress(build)} />
      </td>
    {/snippet}
  </Table>
</Panel>
