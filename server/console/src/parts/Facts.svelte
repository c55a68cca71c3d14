<!-- A list of labelled values. Empty values are omitted. -->
<script lang="ts">
  import type { Snippet } from "svelte";

  import Text from "./Text.svelte";

  const { facts, children }: { facts: Record<string, string | false | undefined>; children?: Snippet } = $props();
</script>

<dl class="facts">
  {@render children?.()}
  {#each Object.entries(facts) as [name, text] (name)}
    {#if text}<div><dt>{name}</dt><dd><Text {text} /></dd></div>{/if}
  {/each}
</dl>
