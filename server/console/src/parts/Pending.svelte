<!-- The timers, tells and broadcasts that an actor has committed and that are not delivered yet. -->
<script lang="ts">
  import type { Actor } from "../gen/callboard/control/v1/control_pb";
  import { Durability } from "../gen/callboard/type/v1/type_pb";
  import { moment } from "../lib/format";
  import { getCatalog, type Polled } from "../lib/live.svelte";
  import { STREAM_MARKER } from "../lib/streams";
  import ActorLink from "./ActorLink.svelte";
  import Confirm from "./Confirm.svelte";
  import Panel from "./Panel.svelte";
  import Table from "./Table.svelte";
  import Text from "./Text.svelte";

  const { actor, source, cancel }: { actor: Actor; source: Polled<unknown>; cancel: (requestId: string) => void } = $props();
  const catalog = getCatalog();
  const durability = $derived(catalog.data?.types.find((it) => it.definition?.name === actor.actor?.type)?.definition?.durability);
  const none = $derived(
    durability === Durability.DURABLE ? "No named timers or undelivered tells." : "Listed only for durable types.",
  );
</script>

<Panel
  title="Pending"
  class="capped"
  note={actor.morePending ? `The first ${actor.pending.length} by due time; there are more` : "Named timers, tells and broadcasts of this actor"}
  empty={!actor.pending.length && `${none} Delayed calls from clients are on the Schedules page.`}
>
  <Table
    columns={[["Kind"], ["To"], ["Action"], ["Due", 9.5, "num"], ["Created", 9.5, "num"], ["", 6.5]]}
    rows={actor.pending}
    key={({ requestId }) => requestId}
    {source}
    empty=""
  >
    {#snippet cells({ timer, target, action, channel, requestId, dueAtMs, createdAtMs })}
      {const isExpiry = $derived(action === STREAM_MARKER)}
      <td><span class="badge">{isExpiry ? "expiry" : timer ? "timer" : target ? "tell" : "broadcast"}</span> <Text text={timer} /></td>
      <td>{#if target}<ActorLink actor={target} />{:else}#<Text text={channel} />{/if}</td>
      <td><Text text={isExpiry ? "" : action} /></td>
      <td class="num">{dueAtMs ? moment(dueAtMs) : "now"}</td>
      <td class="num dim">{moment(createdAtMs)}</td>
      <!-- Only a delayed call can be cancelled. A call without a delay is already being delivered. -->
      <td class="do">{#if dueAtMs && !isExpiry}<Confirm label="Cancel" run={() => cancel(requestId)} />{/if}</td>
    {/snippet}
  </Table>
</Panel>
