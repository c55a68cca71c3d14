<!-- Shows a turn's timings, argument, reply and state change. -->
<script lang="ts">
  import type { EndedTurn, TracedValue } from "../gen/callboard/control/v1/insight_pb";
  import { bytes, micros } from "../lib/format";
  import { indented } from "../lib/json";
  import Code from "./Code.svelte";
  import Diff from "./Diff.svelte";
  import TurnFacts from "./TurnFacts.svelte";
  import Value from "./Value.svelte";

  const { turn }: { turn: EndedTurn } = $props();
  const [wait, host, commit] = $derived([Number(turn.waitMicros), Number(turn.hostMicros), Number(turn.commitMicros)]);
  const percent = (time: number): string => `${(time / (wait + host + commit || 1)) * 100}%`;
  const steps = $derived([["wait", 0, wait], ["host", wait, host], ["commit", wait + host, commit]] as const);
  const { stateBefore, stateAfter } = $derived(turn);
</script>

{#snippet value(title: string, traced?: TracedValue)}
  {#if traced}
    <h3>{title}</h3>
    {#if traced.cut}
      <p class="empty">{bytes(traced.bytes)}: too large to include in a trace.</p>
    {:else if traced.json}
      <Code text={indented(traced.json)} />
    {:else}
      <Value payload={traced.payload} />
    {/if}
  {/if}
{/snippet}

<div class="waterfall" role="group" aria-label="Waterfall">
  {#each steps as [phase, from, time] (phase)}
    <span>{phase}</span>
    <div class="phases"><i class={phase} style:margin-left={percent(from)} style:width={percent(time)}></i></div>
    <span class="num">{micros(time)}</span>
  {/each}
</div>
<TurnFacts {turn} />
{@render value("Argument", turn.argument)}
{@render value("Reply", turn.reply)}
{#if stateAfter?.json && (!stateBefore || stateBefore.json)}
  <h3>State</h3>
  <Diff before={indented(stateBefore?.json ?? "")} after={indented(stateAfter.json)} />
{:else}
  {@render value("State before", stateBefore)}
  {@render value("State after", stateAfter)}
{/if}
