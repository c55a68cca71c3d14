<!-- One run of a workflow: its status, what it waits for, and its timeline. -->
<script lang="ts" module>
  /** The message for the page of a new fork, which replaces the current page. */
  let forkText = "";
</script>

<script lang="ts">
  import { api } from "../lib/api";
  import { moment } from "../lib/format";
  import { getCatalog, Operation, poll, type Polled } from "../lib/live.svelte";
  import { marksOverflow } from "../lib/overflow";
  import { replyText } from "../lib/queries";
  import { link, route } from "../lib/route.svelte";
  import { readRun, type Run, STATUSES } from "../lib/workflows";
  import Confirm from "../parts/Confirm.svelte";
  import Facts from "../parts/Facts.svelte";
  import Outcome from "../parts/Outcome.svelte";
  import Panel from "../parts/Panel.svelte";
  import Refusal from "../parts/Refusal.svelte";
  import RunValue from "../parts/RunValue.svelte";
  import Table from "../parts/Table.svelte";
  import Text from "../parts/Text.svelte";
  import Timeline from "../parts/Timeline.svelte";

  const CAUSES: Record<string, string> = { ready: "needs a host", queued: "needs a permit", retrying: "next attempt" };
  const actor = { system: route.system, type: route.get("type"), key: route.get("key") };
  let hasAdvanced = false;
  const polled: Polled<Run | undefined> = poll(
    () => actor,
    async (_, options) => {
      const latest = await readRun(actor, options, polled.data);
      hasAdvanced = latest?.after !== polled.data?.after;
      return latest;
    },
    (latest) => (hasAdvanced && latest && latest.journal.length < latest.entries ? 1 : latest?.finishedAt ? 10_000 : 1_000),
  );
  const run = $derived(polled.data);
  const catalog = getCatalog();
  const hosts = $derived(catalog.data?.types.find(({ definition }) => definition?.name === actor.type)?.hosts);
  const operation = new Operation(polled.refresh);
  operation.resultText = forkText;
  forkText = "";
  let signal = $state("");
  let signalValue = $state("");

  const call = (action: string, done: string, value = "", key = actor.key): Promise<void> =>
    operation.run(async (options) => {
      const reply = await api.gateway.invoke({ actor: { ...actor, key }, action, argument: value ? { case: "jsonText", value } : undefined }, options);
      if (action !== "retry" && action !== "fork") return done;
      const { repeats, moreRepeats, incomplete } = JSON.parse(replyText(reply)) ?? {};
      const names = repeats && !incomplete ? repeats.join(", ") || "no operation" : "operations that release 0.2.0 did not record";
      const text = `${done} It repeats ${names}${moreRepeats ? ` and ${moreRepeats} more` : ""}.`;
      if (action === "fork") {
        forkText = text;
        location.hash = link("run", { ...actor, key });
      }
      return text;
    });
</script>

{#if polled.problem}
  <Refusal problem={polled.problem} />
{:else if run}
  {#if !run.finishedAt && hosts === 0}<p class="notice">No host is connected. The run needs one to continue.</p>{/if}
  <Panel title="Run" class="capped">
    {#snippet tools()}
      <span class={["badge", STATUSES[run.status]]}><Text text={run.status} /></span>
      {#if !run.finishedAt || run.status === "failed"}<button onclick={() => call("retry", "The run was retried.", "{}")}>Retry</button>{/if}
      {#if !run.finishedAt}<Confirm label="Cancel" run={() => call("cancel", "The run was cancelled.")} />{/if}
    {/snippet}
    <div class="scrolls" {@attach marksOverflow()}>
      <Facts facts={{ Started: moment(run.startedAt), Finished: moment(run.finishedAt ?? 0), "Next try": run.blocked && moment(run.blocked.retryAt ?? 0) }}>
        {#each run.parents ?? [] as parent}
          <div><dt>Parent</dt><dd><a href={link("run", parent.actor)}><Text text="{parent.actor.type}/{parent.actor.key}" /></a></dd></div>
        {/each}
      </Facts>
      {#each run.warnings ?? [] as warning}<RunValue error={warning} />{/each}
      <RunValue error={run.blocked} />
      <RunValue error={run.blocked?.exception} />
      <RunValue title="Result" value={run.result} error={run.error} />
      <RunValue title="Custom status" value={run.customStatus && `{"json":${run.customStatus}}`} />
      <RunValue title="Unread signals" value={run.unread && JSON.stringify({ json: run.unread })} />
      {#each run.waiting ?? [] as wait}<RunValue title="Checkpoint of {wait.name}, {moment(wait.checkpointAt ?? 0)}" value={wait.checkpoint} />{/each}
      <RunValue title="Input" value={run.journal[0]?.value} />
    </div>
  </Panel>
  {#if !run.finishedAt}
    <Panel title="Waiting for" class="low">
      {#snippet tools()}
        <input aria-label="Signal name" placeholder="Signal name" bind:value={signal} />
        <input aria-label="Signal value" placeholder="JSON value" bind:value={signalValue} />
        <button onclick={() => call(`signal.${signal.trim()}`, "The signal was sent.", signalValue.trim())}>Send</button>
      {/snippet}
      <Table columns={[["Operation", 20], ["Status", 8], ["Due", 10], ["Last error"]]} rows={run.waiting} key={({ name }) => name} source={polled} empty="No operation is in progress.">
        {#snippet cells(wait)}
          {const text = $derived(`${wait.kind} ${wait.name}${wait.target && wait.target !== wait.name ? ` (${wait.target})` : ""}`)}
          <td>
            {#if wait.peer}<a href={link(wait.kind === "child" ? "run" : "actor", wait.peer)}><Text {text} /></a>{:else}<Text {text} />{/if}
          </td>
          <td><Text text={CAUSES[wait.state] ?? wait.state} /></td>
          <td class="dim">{moment(wait.dueAt ?? 0)}</td>
          <td><Text text={wait.lastError} /></td>
        {/snippet}
      </Table>
    </Panel>
  {/if}
  <Timeline {run} fork={(key, before) => call("fork", "The fork was created.", JSON.stringify({ from: actor.key, before }), key)} />
{:else if !polled.loading}
  <p class="empty">There is no such run.</p>
{/if}
<Outcome {operation} />
