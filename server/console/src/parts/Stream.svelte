<!-- The status and the current text of a resumable stream. -->
<script lang="ts">
  import type { Payload } from "../gen/callboard/type/v1/type_pb";
  import { poll, type Polled } from "../lib/live.svelte";
  import { readStream, type StreamText } from "../lib/streams";
  import type { Address } from "../lib/workflows";
  import Code from "./Code.svelte";
  import Panel from "./Panel.svelte";
  import Refusal from "./Refusal.svelte";

  const { actor, newest, stored }: { actor: Address; newest?: bigint; stored?: Payload } = $props();
  const BADGES: Record<string, string> = { open: "busy", ended: "good", failed: "bad" };
  const read: Polled<StreamText> = poll(
    () => newest ?? 0n,
    (_, options) => readStream(actor, options, read.data),
    ({ more }) => Number(more),
  );
  const { status = "absent", error }: { status?: string; error?: string } = $derived(JSON.parse(new TextDecoder().decode(stored?.data) || "{}") ?? {});
  const text = $derived([...(read.data?.parts.values() ?? [])].join(""));
</script>

<Panel title="Stream" class="capped" note={read.data?.more ? "Loading" : "The string values; the log has all values"}>
  {#snippet tools()}{#if stored}<span class={["badge", BADGES[status]]}>{status}</span>{/if}{/snippet}
  {#if error}<Refusal problem={{ reason: "Error", message: error }} />{/if}
  {#if read.problem}
    <Refusal problem={read.problem} />
  {:else if text}
    <Code {text} colours={false} />
  {:else}
    <p class="empty">{read.data ? "No text." : ""}</p>
  {/if}
</Panel>
