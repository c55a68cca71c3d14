<!-- A value or an error from a run's state or journal. -->
<script lang="ts">
  import { type Failure, payloadOf } from "../lib/workflows";
  import Code from "./Code.svelte";
  import Refusal from "./Refusal.svelte";
  import Value from "./Value.svelte";

  const { title, value, error }: { title?: string; value?: string; error?: Failure } = $props();
  // Every refresh replaces the run. An unchanged text must not be decoded again.
  const text = $derived(value);
</script>

{#if error}<Refusal problem={error} />{/if}
{#if error?.stackTrace}<Code text={error.stackTrace} colours={false} />{/if}
{#if text && title}<h3>{title}</h3>{/if}
{#if text}<Value payload={payloadOf(text)} />{/if}
