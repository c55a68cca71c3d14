<!-- Retries or drops all dead letters that match the filter: confirmation, progress and result. -->
<script lang="ts">
  import type { DeadLetterFailure } from "../gen/callboard/control/v1/dead_letters_pb";
  import { api, type Problem, problemOf } from "../lib/api";
  import type { Selection } from "../lib/dead-letters";
  import { count, counted, plain } from "../lib/format";
  import { marksOverflow } from "../lib/overflow";
  import Refusal from "./Refusal.svelte";
  import Text from "./Text.svelte";

  type Verb = "Retry" | "Drop";
  interface Run {
    verb: Verb;
    running: boolean;
    /** False until the node has reported the last batch. */
    complete: boolean;
    succeeded: number;
    failed: number;
    failures: DeadLetterFailure[];
    problem?: Problem;
  }

  const FAILURES_SHOWN_MAX = 100;
  /** The timeout of one batch. It is long, because a retry waits for its target actor, which may be slow. */
  const BATCH_TIMEOUT_MS = 120_000;
  const { selection, done }: { selection: Selection; done: () => void } = $props();
  let asking = $state<Verb>();
  let run = $state<Run>();
  let stopped = false;

  // Close the confirmation when the filter changes, because it was opened for the previous filter.
  $effect(() => {
    void selection;
    asking = undefined;
  });
  $effect(() => () => (stopped = true));

  async function start(verb: Verb): Promise<void> {
    const { request } = selection;
    const send = api.deadLetters[verb === "Retry" ? "retryDeadLetters" : "dropDeadLetters"];
    [asking, stopped] = [undefined, false];
    run = { verb, running: true, complete: false, succeeded: 0, failed: 0, failures: [] };
    try {
      // Stopping waits for the current batch, so that the counts stay exact.
      for (let pageToken = ""; !stopped && !run.complete; ) {
        const batch = await send({ ...request, pageToken }, { timeoutMs: BATCH_TIMEOUT_MS });
        run.succeeded += "retried" in batch ? batch.retried : batch.dropped;
        run.failed += batch.failures.length;
        run.failures = [...run.failures, ...batch.failures].slice(0, FAILURES_SHOWN_MAX);
        run.complete = !(pageToken = batch.nextPageToken);
      }
    } catch (thrown) {
      run.problem = problemOf(thrown);
    }
    run.running = false;
    done();
  }
</script>

<div class="filters">
  {#each ["Retry", "Drop"] as const as verb (verb)}
    <button disabled={run?.running} onclick={() => ([asking, run] = [verb, undefined])}>{verb} all matching</button>
  {/each}
</div>
{#if asking}
  {const verb = $derived(asking)}
  <div class="notice" role="group" aria-label="Confirmation">
    <p>
      <b>{verb} all dead letters of system <Text text={selection.request.system} />?</b>
      {selection.conditions.length ? `Filter: ${plain(selection.conditions.join(", "))}.` : "No filter is set."}
      This covers every page, not only the letters shown.
      {verb === "Drop" ? "Dropped letters cannot be recovered." : "Their calls run again, and their messages are published again."}
    </p>
    <div class="filters">
      <button class={verb === "Drop" ? "danger" : "primary"} onclick={() => start(verb)}>{verb} all</button>
      <button onclick={() => (asking = undefined)}>Back</button>
    </div>
  </div>
{:else if run}
  <div class="notice" role="group" aria-label="Result">
    <p role="status">
      <b>{counted(run.succeeded, "letter")} {run.verb === "Retry" ? "delivered again" : "dropped"}, {count(run.failed)} failed.</b>
      {#if run.running}
        Still running. Leaving this page stops it.
      {:else if !run.complete}
        Stopped before the end. {run.problem && !run.problem.refused ? "The last batch is not counted, and may have taken effect." : ""}
      {/if}
      {run.verb === "Retry" && run.succeeded ? "A call that fails again becomes a new dead letter." : ""}
      {run.failed > FAILURES_SHOWN_MAX ? `The first ${FAILURES_SHOWN_MAX} failures follow.` : ""}
    </p>
    {#if run.problem}<Refusal problem={run.problem} />{/if}
    {#if run.failed}
      <ul {@attach marksOverflow("li")}>{#each run.failures as { id, error }}<li><Text text="{id}: {error?.reason}: {error?.message}" /></li>{/each}</ul>
    {/if}
    <button onclick={() => (run?.running ? (stopped = true) : (run = undefined))}>{run.running ? "Stop" : "Close"}</button>
  </div>
{/if}
