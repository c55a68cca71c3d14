<!-- One actor type: its timings per action, its failures and its definition. -->
<script lang="ts">
  import { Durability, Kind } from "../gen/callboard/type/v1/type_pb";
  import { PHASES, Tally, watchActivity } from "../lib/activity.svelte";
  import { count, counted, micros, millis, unresponsiveNote, word } from "../lib/format";
  import { getCatalog, Pages } from "../lib/live.svelte";
  import { link, route } from "../lib/route.svelte";
  import { scoped } from "../lib/session.svelte";
  import { isStream, STREAM_MARKER } from "../lib/streams";
  import Facts from "../parts/Facts.svelte";
  import Failures from "../parts/Failures.svelte";
  import Legend from "../parts/Legend.svelte";
  import Pager from "../parts/Pager.svelte";
  import Panel from "../parts/Panel.svelte";
  import Phases from "../parts/Phases.svelte";
  import Table from "../parts/Table.svelte";
  import Text from "../parts/Text.svelte";
  import Vitals from "../parts/Vitals.svelte";

  const type = route.get("type");
  const catalog = getCatalog();
  const { polled, pointsOf } = watchActivity();
  const definition = $derived(catalog.data?.types.find((it) => it.definition?.name === type)?.definition);
  let wanted = $state("");
  const pages = new Pages(() => wanted);

  const actions = $derived.by(() => {
    const counters = new Map(polled.data?.types.find((it) => it.type === type)?.actions.map((it) => [it.action, [it]]));
    const declared = new Map(definition?.actions.map((it) => [it.name, it]));
    return [...new Set([...counters.keys(), ...declared.keys()])]
      .filter((name) => name !== STREAM_MARKER && name.toLowerCase().includes(wanted.toLowerCase()))
      .map((name) => {
        const tally = new Tally(polled.data?.boundsMicros ?? [], counters.get(name) ?? []);
        const [wait = 0, host = 0, commit = 0] = PHASES.map((phase) => tally.sums[phase] / (tally.turns || 1));
        return { name, tally, mean: { wait, host, commit }, declared: declared.get(name) };
      })
      .sort((a, b) => Number(b.tally.turns > 0) - Number(a.tally.turns > 0) || a.name.localeCompare(b.name, "en", { numeric: true }));
  });
  const page = $derived(pages.of(actions, 25));
  const slowest = $derived(Math.max(...page.rows.map(({ mean }) => mean.wait + mean.host + mean.commit)));
</script>

<div class="filters">
  <a class="button" href={link("actors", { type })}>Actors</a>
  <a class="button" href={link("traces", { type })}>Trace calls</a>
  <a class="button" href={link("playground", { type })}>Call</a>
</div>
{#if polled.data?.silentNodes.length}<p class="notice">{unresponsiveNote(polled.data.silentNodes)}</p>{/if}
<Vitals points={pointsOf(type)} />
<!-- When the user arrives from an alert, show the failures first. -->
{#if route.get("action")}<Failures {type} />{/if}
<Panel title="Actions" class="mid" note={polled.data && `${counted(actions.length, "action")}; each running node counts from its last start`}>
  {#snippet tools()}
    <Legend />
    <input type="search" aria-label="Action contains" placeholder="Filter" bind:value={wanted} />
    <Pager {pages} next={page.next} />
  {/snippet}
  <Table
    columns={[["Action"], ["Turns", 6, "num"], ["Failed", 5, "num"], ["Wait p50 / p99", 10, "num"], ["Host p50 / p99", 10, "num"], ["Commit p50 / p99", 10, "num"], ["Mean turn"]]}
    rows={polled.data && page.rows}
    key={({ name }) => name}
    source={polled}
    next={page.next}
    empty={scoped("No matching action is known.")}
  >
    {#snippet cells({ name, tally, mean, declared })}
      <td>
        {#if declared?.internal}<span class="badge" title="Only actors, timers and schedules may call it">internal</span>{/if}
        {#if declared}<a href={link("traces", { type, action: name })}><Text text={name} /></a>{:else}<Text text={name} />{/if}
      </td>
      <td class="num">{count(tally.turns)}</td>
      <td class={["num", tally.failures > 0 && "bad"]}>{count(tally.failures)}</td>
      {#each PHASES as phase (phase)}
        <td class="num"><span class="dim">{micros(tally.percentile(phase, 0.5))} /</span> {micros(tally.percentile(phase, 0.99))}</td>
      {/each}
      <td><Phases times={mean} of={slowest} /></td>
    {/snippet}
  </Table>
</Panel>
{#if !route.get("action")}<Failures {type} />{/if}
{#if definition}
  <Panel title="Definition">
    <Facts
      facts={{
        Kind: isStream(definition) ? "stream" : word(Kind, definition.kind),
        Durability: word(Durability, definition.durability),
        State: (definition.stateType || "JSON") + (definition.stateVersion ? `, version ${definition.stateVersion}` : ""),
        Service: definition.service,
        Shards: count(definition.shards),
        Mailbox: counted(definition.mailboxLimit, "call"),
        "Turn limit": millis(definition.turnTimeoutMs),
        "Idle limit": millis(definition.idleTimeoutMs),
        History: [definition.historyRevisions && counted(definition.historyRevisions, "revision"), definition.historyAgeMs && millis(definition.historyAgeMs)]
          .filter(Boolean)
          .join(", "),
        Timers: definition.timers.map(({ action, intervalMs }) => `${action} every ${millis(intervalMs)}`).join(", "),
        Subscribes: definition.subscriptions.map(({ channel }) => channel).join(", "),
      }}
    />
  </Panel>
{/if}
