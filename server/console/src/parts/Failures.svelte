<!-- The newest failures of a type or an actor. The selected failure stays open when newer ones arrive. -->
<script lang="ts">
  import type { EndedTurn } from "../gen/callboard/control/v1/insight_pb";
  import { api } from "../lib/api";
  import { gist, moment, unresponsiveNote } from "../lib/format";
  import { poll } from "../lib/live.svelte";
  import { marksOverflow } from "../lib/overflow";
  import { route } from "../lib/route.svelte";
  import { scoped } from "../lib/session.svelte";
  import Panel from "./Panel.svelte";
  import Refusal from "./Refusal.svelte";
  import Text from "./Text.svelte";
  import TurnFacts from "./TurnFacts.svelte";

  const { type, key = "" }: { type: string; key?: string } = $props();
  const SHOWN_MAX = 50;
  const listed = poll(() => ({ system: route.system, type, key, limit: SHOWN_MAX }), api.insight.listFailures, 3_000);
  const failures = $derived(listed.data?.failures ?? []);
  const name = (turn: EndedTurn): string => `${turn.arrivedAtMicros} ${turn.attempt} ${turn.requestId} ${turn.actor?.key}`;
  const silent = $derived(unresponsiveNote(listed.data?.silentNodes));
  const KEPT = "Nodes keep only the last few failures per action and reason, until they restart.";
  let open = $state.raw<EndedTurn>();
  const empty = $derived(!listed.problem && !open && (listed.data ? scoped(`No recent failures. ${KEPT} ${silent}`) : "Loading"));

  $effect(() => {
    // Prefer the action named in the link from an alert, then a crash, then the newest failure.
    open ??= failures.find(({ action }) => action === route.get("action")) ?? failures.find(({ error }) => error?.crashed) ?? failures[0];
  });
</script>

<Panel title="Newest failures" note={silent || KEPT} {empty}>
  <div class="split">
    {#if listed.problem}
      <Refusal problem={listed.problem} />
    {:else if open}
      <div class="choices" {@attach marksOverflow("button")}>
        {#each new Map(failures.map((turn) => [name(turn), turn])) as [id, turn] (id)}
          <button aria-pressed={id === name(open)} onclick={() => (open = turn)}>
            <b><Text text={turn.action} /></b><span class="dim">{moment(turn.arrivedAtMicros / 1_000n)}</span>
            <span class="wide dim"><Text text={gist(turn.error)} /></span>
          </button>
        {/each}
        {#if failures.length === SHOWN_MAX}<p class="continues">Only the newest {SHOWN_MAX} are listed.</p>{/if}
      </div>
      <div class="chosen" {@attach marksOverflow()}><TurnFacts turn={open} /></div>
    {/if}
  </div>
</Panel>
