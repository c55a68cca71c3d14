<!-- One actor: its state and failures, then its calls, pending calls, call history, log and revisions. -->
<script lang="ts">
  import { Durability } from "../gen/callboard/type/v1/type_pb";
  import { api } from "../lib/api";
  import { bytes, count, counted, hostName, moment, NOTHING, since } from "../lib/format";
  import { getCatalog, Operation, poll } from "../lib/live.svelte";
  import { marksOverflow } from "../lib/overflow";
  import { link, route } from "../lib/route.svelte";
  import { isStream } from "../lib/streams";
  import CallHistory from "../parts/CallHistory.svelte";
  import Condition from "../parts/Condition.svelte";
  import Confirm from "../parts/Confirm.svelte";
  import Facts from "../parts/Facts.svelte";
  import Failures from "../parts/Failures.svelte";
  import History from "../parts/History.svelte";
  import Log from "../parts/Log.svelte";
  import Outcome from "../parts/Outcome.svelte";
  import Panel from "../parts/Panel.svelte";
  import Pending from "../parts/Pending.svelte";
  import Refusal from "../parts/Refusal.svelte";
  import Stream from "../parts/Stream.svelte";
  import Table from "../parts/Table.svelte";
  import Text from "../parts/Text.svelte";
  import Value from "../parts/Value.svelte";

  /** The size of the largest state that is reloaded automatically. The user must reload a larger state manually. */
  const FOLLOWED_BYTES_MAX = 256_000;
  const [type, key] = [route.get("type"), route.get("key")];
  const actor = { system: route.system, type, key };
  const described = poll(() => ({ actor }), api.actors.getActor, 2_000);
  const it = $derived(described.data?.actor);
  const large = $derived(!!it && it.stateBytes > FOLLOWED_BYTES_MAX);
  const stored = poll(
    () => (described.loading ? undefined : large || (it?.revision ?? 0)),
    (_, options) => api.gateway.getState({ actor }, options),
    // The state is normally reloaded when its revision changes. A state that is never committed has no revision, so
    // poll it instead.
    ({ state }) => (it?.revision || (state?.data.length ?? 0) > FOLLOWED_BYTES_MAX ? 0 : 5_000),
  );
  const stateless = $derived(!!stored.data && !stored.data.state?.contentType && !large);
  const stateNote = $derived.by(() => {
    if (!stored.data?.state) return "";
    const newer = large && it && it.revision > stored.data.revision ? `. Not up to date: the actor is at revision ${it.revision}` : "";
    return `Revision ${stored.data.revision}, ${bytes(stored.data.state.data.length)}${newer}`;
  });
  const calls = $derived(it && [...(it.running ? [it.running] : []), ...it.waiting]);
  const catalog = getCatalog();
  const definition = $derived(catalog.data?.types.find((it) => it.definition?.name === type)?.definition);
  const durability = $derived(definition?.durability);
  const hasLog = $derived(!catalog.loading && durability !== Durability.VOLATILE && durability !== Durability.SNAPSHOT);
  const operation = new Operation(described.refresh);

  const deactivate = (): Promise<void> =>
    operation.run(async (options) => {
      await api.actors.deactivateActor({ actor }, options);
      return "The actor was deactivated.";
    });
  const cancel = (requestId: string): Promise<void> =>
    operation.run(async (options) => {
      const { cancelled } = await api.actors.cancelCall({ actor, requestId }, options);
      return cancelled ? "The call was cancelled." : "Not cancelled: the call has ended or is already being delivered.";
    });
</script>

<div class="filters">
  <a class="button" href={link("type", { type })}>Type</a>
  <a class="button" href={link("traces", { type, key })}>Trace calls</a>
  <a class="button" href={link("playground", { type, key })}>Call</a>
  <button onclick={deactivate}>Deactivate</button>
</div>
{#if isStream(definition)}<Stream {actor} newest={it?.revision} stored={stored.data?.state} />{/if}
<div class={["pair", stateless && "stacked"]}>
  <Panel title="State" class="mid" note={stateNote} empty={stateless && "No committed state."}>
    {#snippet tools()}<button onclick={stored.refresh}>Reload</button>{/snippet}
    {#if stored.problem}
      <Refusal problem={stored.problem} />
    {:else if stored.data}
      <Value payload={stored.data.state} />
    {/if}
  </Panel>
  <Panel title="Now" class={stateless ? "" : "mid"}>
    {#snippet tools()}{#if it}<Condition actor={it} />{/if}{/snippet}
    <div class="scrolls" {@attach marksOverflow()}>
      {#if described.problem}
        <Refusal problem={described.problem} />
      {:else if it}
        <Facts
          facts={{
            Running: it.running ? `${it.running.action}, for ${since(it.running.sinceMs)}` : NOTHING,
            Host: hostName(it.running?.host),
            Mailbox: counted(it.mailboxDepth, "call"),
            Owner: it.shard?.nodeId ? `node ${it.shard.nodeId}, shard ${it.shard.shard}, epoch ${it.shard.epoch}` : "none",
            Revision: count(it.revision),
            Committed: moment(it.updatedAtMs),
            Tags: Object.entries(stored.data?.tags ?? {}).map((tag) => tag.join("=")).sort().join(", "),
          }}
        />
        {#if it.trouble}<Refusal problem={it.trouble} />{/if}
      {/if}
    </div>
  </Panel>
</div>
<Failures {type} {key} />
<Panel
  title="Calls"
  class="capped"
  note={it && calls && it.mailboxDepth > calls.length ? `The first ${calls.length} of ${count(it.mailboxDepth)}` : ""}
  empty={it ? !it.mailboxDepth && !calls?.length && "The mailbox is empty." : "Not loaded"}
>
  <Table
    columns={[["Action"], ["Condition", 7], ["For", 6, "num"], ["Attempts", 6, "num"], ["Request id", 21], ["", 6.5]]}
    rows={calls && [...new Map(calls.map((call) => [call.requestId, call])).values()]}
    key={({ requestId }) => requestId}
    source={described}
    empty="None of the calls is running or waiting for a turn."
  >
    {#snippet cells(call)}
      <td><Text text={call.action} /></td>
      <td><span class={["badge", call === it?.running && "busy"]}>{call === it?.running ? "running" : "waiting"}</span></td>
      <td class="num">{since(call.sinceMs)}</td>
      <td class="num">{call.attempts}</td>
      <td class="mono"><Text text={call.requestId} /></td>
      <td class="do"><Confirm label="Cancel" run={() => cancel(call.requestId)} /></td>
    {/snippet}
  </Table>
</Panel>
{#if it}<Pending actor={it} source={described} {cancel} />{/if}
{#if hasLog}
  <CallHistory {actor} newest={it?.revision} />
  <Log {actor} newest={it?.revision} />
{/if}
<History {actor} newest={it?.revision} />
<Outcome {operation} />
