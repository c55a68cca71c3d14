<!-- Shows turns as they complete. The trace runs only while this page is visible and not paused. -->
<script lang="ts">
  import type { EndedTurn } from "../gen/callboard/control/v1/insight_pb";
  import { api } from "../lib/api";
  import { clock, count, micros, unresponsiveNote } from "../lib/format";
  import { follow, Newest } from "../lib/live.svelte";
  import { marksOverflow } from "../lib/overflow";
  import { route } from "../lib/route.svelte";
  import Field from "../parts/Field.svelte";
  import Legend from "../parts/Legend.svelte";
  import Panel from "../parts/Panel.svelte";
  import Phases from "../parts/Phases.svelte";
  import Table from "../parts/Table.svelte";
  import Text from "../parts/Text.svelte";
  import TurnDetail from "../parts/TurnDetail.svelte";
  import TypeField from "../parts/TypeField.svelte";

  const SLOW = [10, 50, 250, 1_000].map((ms): [string, string] => [String(ms), `Slower than ${micros(ms * 1e3)}`]);
  const turns = new Newest<EndedTurn>();
  let paused = $state(false);
  let dropped = $state(0);
  let silent = $state("");
  let chosen = $state.raw<{ id: number; item: EndedTurn }>();

  const wanted = $derived({
    system: route.system,
    type: route.get("type"),
    key: route.get("key"),
    action: route.get("action"),
    errors: route.get("only") === "errors",
    slowerThanMicros: BigInt(/^\d{1,9}$/.exec(route.get("only"))?.[0] ?? 0) * 1_000n,
    values: route.get("values") === "yes",
  });
  const traced = follow(
    () => (wanted.type && !paused ? { ...wanted, count: 10_000, rate: 10, lastsMs: 600_000n, valueBytes: 16_384 } : undefined),
    api.insight.traceTurns,
    (message) => {
      message.turns.forEach((turn) => turns.add(turn));
      dropped += Number(message.dropped);
      silent = unresponsiveNote(message.silentNodes) || silent;
    },
  );

  $effect(() => {
    void wanted;
    turns.clear();
    [paused, dropped, silent, chosen] = [false, 0, "", undefined];
  });

  const total = (turn: EndedTurn): number => Number(turn.waitMicros + turn.hostMicros + turn.commitMicros);
  const slowest = $derived(Math.max(...turns.items.map(({ item }) => total(item))));
</script>

<div class="filters">
  <TypeField clears={{ key: "", action: "" }} />
  <Field name="key" label="Key" placeholder="any" whole />
  <Field name="action" label="Action" placeholder="any" whole />
  <Field name="only" label="Show" options={[["", "All"], ["errors", "Errors"], ...SLOW]} />
  <Field name="values" label="Values" options={[["", "Without"], ["yes", "With"]]} />
</div>
<div class="pair uneven">
  <Panel title="Live trace" class="tall" note={silent || (dropped ? `${count(dropped)} left out` : "")}>
    {#snippet tools()}
      <Legend />
      <span class={["badge", "steady", traced.live && "good"]}>{traced.live ? "live" : paused ? "paused" : "waiting"}</span>
      <button class="steady" onclick={() => (paused = !paused)}>{paused ? "Resume" : "Pause"}</button>
    {/snippet}
    <Table
      columns={[["Arrived", 5.5], ["Key"], ["Action"], ["Took", 5.5, "num"], ["Time breakdown", 10]]}
      rows={turns.items}
      key={({ id }) => id}
      selected={chosen?.id}
      source={traced}
      cut={turns.cut}
      empty="Turns appear here as they complete."
    >
      {#snippet cells(row)}
        {const turn = $derived(row.item)}
        <td class="dim">
          <!-- Pause on selection, so that the selected row does not scroll away. -->
          <button class="row" onclick={() => ([chosen, paused] = [row, true])}>{clock(turn.arrivedAtMicros / 1_000n)}</button>
        </td>
        <td><Text text={turn.actor?.key} /></td>
        <td>{#if turn.error}<span class="badge bad">failed</span>{/if} <Text text={turn.action} /></td>
        <td class="num">{micros(total(turn))}</td>
        <td><Phases times={{ wait: Number(turn.waitMicros), host: Number(turn.hostMicros), commit: Number(turn.commitMicros) }} of={slowest} /></td>
      {/snippet}
    </Table>
  </Panel>
  <Panel title="Turn" class="tall">
    <div class="scrolls" {@attach marksOverflow()}>
      {#if chosen}<TurnDetail turn={chosen.item} />{:else}<p class="empty">Select a turn to see its timings.</p>{/if}
    </div>
  </Panel>
</div>
