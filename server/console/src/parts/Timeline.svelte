<!-- A run's operations as bars over time, one page at a time, and the entries of the selected operation. -->
<script lang="ts">
  import { count, millis, moment } from "../lib/format";
  import { Pages } from "../lib/live.svelte";
  import { marksOverflow } from "../lib/overflow";
  import { link, route } from "../lib/route.svelte";
  import { outcomeOf, type Run, spansOf, STATUSES } from "../lib/workflows";
  import Confirm from "./Confirm.svelte";
  import Field from "./Field.svelte";
  import Pager from "./Pager.svelte";
  import Panel from "./Panel.svelte";
  import RunValue from "./RunValue.svelte";
  import Table from "./Table.svelte";
  import Text from "./Text.svelte";

  const { run, fork }: { run: Run; fork: (key: string, before?: string) => void } = $props();
  const spans = $derived(spansOf(run));
  const filter = $derived(route.get("find"));
  const pages = new Pages(() => [filter, route.get("order"), run.token]);
  const page = $derived.by(() => {
    const found = spans.filter(({ name = "", state }) => `${name} ${state}`.includes(filter));
    return pages.of(route.get("order") ? found.reverse() : found, 100);
  });
  // The scale covers only this page, so that the bars of a long run stay readable.
  const from = $derived(Math.min(...page.rows.map(({ since }) => since)));
  const to = $derived(Math.max(from + 1, ...page.rows.map(({ since, until }) => until ?? Math.max(since, Date.now()))));
  const share = (ms: number): string => `${(100 * ms) / (to - from)}%`;
  let selected = $state("");
  let forkKey = $state(`${route.get("key")}-fork`);
  const chosen = $derived(spans.find(({ id }) => id === selected));
</script>

<div class="filters">
  <Field name="find" label="Name or status" />
  <Field name="order" label="Order" options={[["", "Oldest first"], ["newest", "Newest first"]]} />
</div>
<Panel title="Timeline" class="capped" note="{count(run.journal.length)} of {count(run.entries)} entries loaded">
  {#snippet tools()}<Pager {pages} next={page.next} />{/snippet}
  <Table
    columns={[["Operation", 20], ["Status", 8], ["Attempts", 5, "num"], ["Duration", 6, "num"], [`${moment(from)} to ${moment(to)}`]]}
    rows={page.rows}
    key={({ id }) => id}
    {selected}
    source={{ problem: undefined }}
    next={page.next}
    empty="No rows match."
  >
    {#snippet cells(span)}
      {const duration = $derived((span.until ?? to) - span.since)}
      <td>
        <button class="row" onclick={() => (selected = span.id)}><span class="dim">{span.kind ?? "run"}</span> <Text text={span.name} /></button>
        {#if span.child}<a href={link("run", { type: span.target?.split(/[/ ]/)[0] ?? "", key: span.child })}><Text text={span.child} /></a>{/if}
      </td>
      <td><span class={["badge", STATUSES[span.state]]}><Text text={span.state} /></span></td>
      <td class="num">{span.attempts}</td>
      <td class="num">{duration ? millis(duration) : ""}</td>
      <td>
        <div class="track">
          <i class={span.until ? "host" : "wait"} style:left={share(span.since - from)} style:width={share(duration)}></i>
          {#each span.entries.filter(({ error }) => error) as { at }}<i class="fail" style:left={share(at - from)}></i>{/each}
        </div>
      </td>
    {/snippet}
  </Table>
</Panel>
{#if chosen}
  <Panel title="Operation" class="capped">
    {#snippet tools()}
      {#if chosen.kind}
        <input aria-label="Id of the fork" bind:value={forkKey} />
        <Confirm label="Fork before this" run={() => fork(forkKey, chosen.name)} />
      {/if}
    {/snippet}
    <div class="scrolls" {@attach marksOverflow()}>
      {#each chosen.entries as entry}
        <h3><Text text={[moment(entry.at), entry.name, entry.target, outcomeOf(entry), entry.by].filter(Boolean).join(" · ")} /></h3>
        <RunValue value={entry.value} error={entry.error} />
      {/each}
    </div>
  </Panel>
{/if}
