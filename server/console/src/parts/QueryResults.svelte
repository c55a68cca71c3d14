<!-- One page of a query's result with its chart and plan, and the selected row in full. -->
<script lang="ts">
  import { counted, plain } from "../lib/format";
  import { indented } from "../lib/json";
  import type { Pages } from "../lib/live.svelte";
  import { type Plan, stepsOf } from "../lib/plan";
  import { caveatOf, type ResultPage } from "../lib/queries";
  import { cellText, keysOf, tableOf } from "../lib/result-table";
  import { link } from "../lib/route.svelte";
  import { scoped } from "../lib/session.svelte";
  import Code from "./Code.svelte";
  import Pager from "./Pager.svelte";
  import Panel from "./Panel.svelte";
  import ResultChart from "./ResultChart.svelte";
  import Table from "./Table.svelte";
  import Text from "./Text.svelte";

  interface Props {
    page?: ResultPage;
    plan?: Plan;
    pages: Pages;
    loading: boolean;
    live: boolean;
    /** The principal that the query ran as, if it is not the caller. */
    principal?: string;
  }
  const { page, plan, pages, loading, live, principal }: Props = $props();
  const { rows, columns, omitted } = $derived(tableOf(page, plan));
  // A single column takes the spare width, which would otherwise be shared with the row numbers.
  const headings = $derived(
    columns.map(({ name, width, numeric }): [string, number?, "num"?] => [plain(name), columns.length > 1 ? width : undefined, numeric ? "num" : undefined]),
  );
  const next = $derived(page?.next ?? "");
  const caveat = $derived(page && caveatOf(page, !!plan?.sorts));
  let chosen = $state("");
</script>

{#if caveat}<p class="notice" role="status">{caveat}</p>{/if}
<ResultChart {rows} {plan} paged={!!next || pages.number > 1} />
<Panel title="Results" class="capped results" note={omitted ? `Select a row to see ${counted(omitted, "more field")}.` : ""}>
  {#snippet tools()}
    {#if principal}<span class="badge warn">as <Text text={principal} /></span>{/if}
    {#if caveat}<span class="badge warn">{page?.incomplete ? "incomplete" : "partial"}</span>{/if}
    <span class={["badge", live && "good"]} role="status">
      {loading ? "running" : `${counted(rows.length, "row")}${next && " and more"}${live ? ", live" : ""}`}
    </span>
    <Pager {pages} {next} {loading} />
  {/snippet}
  <Table
    columns={[["Row", 3.6], ...headings]}
    rows={rows.map((values, at) => ({ values, at }))}
    key={({ at }) => at}
    selected={page?.rows.indexOf(chosen)}
    source={{ problem: undefined, loading }}
    empty={page?.partial ? "No rows on this page." : scoped("No rows match.")}
    {next}
  >
    {#snippet cells({ values, at })}
      <td class="dim"><button class="row" aria-label="Show row {at + 1}" onclick={() => (chosen = page?.rows[at] ?? "")}>{at + 1}</button></td>
      {#each columns as { name, numeric, keyOf } (name)}
        {const json = $derived(values.get(name))}
        <td class={["mono", numeric && "num", (json ?? "null") === "null" && "dim"]}>
          {#each (keyOf && keysOf(json)) || [] as key, index}
            {index ? ", " : ""}<a href={link("actor", { type: keyOf ?? "", key })}><Text text={key} /></a>
          {:else}
            <Text text={cellText(json)} />
          {/each}
        </td>
      {/each}
    {/snippet}
  </Table>
</Panel>
{#if chosen}<Panel title="Row" class="capped" note="As it was when you selected it"><Code text={indented(chosen)} /></Panel>{/if}
{#if plan}
  <Panel title="Plan" note={live ? "From a single run of the query" : ""}>
    <ul class="steps">{#each stepsOf(plan) as text}<li><Text {text} /></li>{/each}</ul>
  </Panel>
{/if}
