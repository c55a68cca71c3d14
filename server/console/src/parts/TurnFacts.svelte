<!-- Shows a turn's actor, caller and host, and the error that the host reported. -->
<script lang="ts">
  import type { EndedTurn } from "../gen/callboard/control/v1/insight_pb";
  import { hostName, moment } from "../lib/format";
  import ActorLink from "./ActorLink.svelte";
  import Code from "./Code.svelte";
  import Facts from "./Facts.svelte";

  const { turn }: { turn: EndedTurn } = $props();
  const { error, stackTrace } = $derived(turn);
  const message = $derived(error?.message ?? "");
</script>

<Facts
  facts={{
    Action: turn.action,
    Arrived: moment(turn.arrivedAtMicros / 1_000n),
    Attempt: `${turn.attempt}, at node ${turn.nodeId}`,
    Host: hostName(turn.host),
    "Request id": turn.requestId,
    "Trace id": turn.traceId,
    Error: error?.reason,
  }}
>
  <div><dt>Actor</dt><dd><ActorLink actor={turn.actor} /></dd></div>
  {#if turn.caller}<div><dt>Called by</dt><dd><ActorLink actor={turn.caller} /></dd></div>{/if}
</Facts>
{#if error}
  <div class="stack"><Code text={stackTrace.includes(message) ? stackTrace : `${message}\n${stackTrace}`.trim()} colours={false} /></div>
{/if}
