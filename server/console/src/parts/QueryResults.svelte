<!-- One page of a query's result, and the selected row in full. -->
<script lang="ts">
  import { counted, NOTHING, plain } from "../lib/format";
  import { fields, indented } from "../lib/json";
  import type { Pages } from "../lib/live.svelte";
  import type { ResultPage } from "../lib/queries";
  import { scoped } from "../lib/session.svelte";
  import Code from "./Code.svelte";
  import Pager from "./Pager.svelte";
  import Panel from "./Panel.svelte";
  import Table from "./Table.svelte";
  import Text from "./Text.svelte";

  const { page, pages, loading, live }: { page?: ResultPage; pages: Pages; loading: boolean; live: boolean } = $props();
  const rows = $derived(page?.rows.map((text, at) => ({ at, text, values: fields(text) })) ?? []);
  const names = $derived([...new Set([...(page?.columns ?? []), ...rows.flatMap(({ values }) => [...values.keys()])])]);
  const cell = (json = NOTHING): string => (json[0] === '"' ? JSON.parse(json) : json);
  /** Returns a column's width in rem, from the length of its longest value. */
  const width = (name: string): number => 2 + 0.5 * Math.min(70, Math.max(name.length, ...rows.map(({ values }) => values.get(name)?.length ?? 0)));
  let chosen = $state("");
</script>

<Panel title="Results" class="capped" note={page?.index ? `Index ${plain(page.index)}` : ""}>
  {#snippet tools()}
    <span class={["badge", live && "good"]} role="status">{loading ? "running" : `${counted(rows.length, "row")}${live ? ", live" : ""}`}</span>
    <Pager {pages} next={page?.nextCursor ?? ""} {loading} />
  {/snippet}
  <Table
    columns={[["Row", 4], ...names.map((name): [string, number] => [plain(name), width(name)])]}
    {rows}
    key={({ at }) => at}
    selected={rows.find(({ text }) => text === chosen)?.at}
    source={{ problem: undefined, loading }}
    empty={page?.partial ? "No rows on this page." : scoped("No rows match.")}
  >
    {#snippet cells({ at, text, values })}
      <td class="dim"><button class="row" aria-label="Show row {at + 1}" onclick={() => (chosen = text)}>{at + 1}</button></td>
      {#each names as name (name)}<td class="mono"><Text text={cell(values.get(name))} /></td>{/each}
    {/snippet}
  </Table>
</Panel>
{#if page?.incomplete}<p class="notice" role="status">These rows may differ from the projection's sources. Its status is "{page.incomplete}".</p>
{:else if page?.partial}<p class="notice" role="status">This page is partial: the scan budget ran out. The next page continues the scan.</p>{/if}
{#if chosen}<Panel title="Row" class="capped" note="As it was when you selected it"><Code text={indented(chosen)} /></Panel>{/if}
