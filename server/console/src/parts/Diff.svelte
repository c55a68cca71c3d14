<script lang="ts">
  import { plain } from "../lib/format";
  import { differences } from "../lib/json";
  import { marksOverflow } from "../lib/overflow";

  const { before, after }: { before: string; after: string } = $props();
  const lines = $derived(differences(before, after));
</script>

{#if lines.length}
  <!-- svelte-ignore a11y_no_noninteractive_tabindex (it scrolls) -->
  <pre class="diff" tabindex="0" {@attach marksOverflow()}>{#each lines as { kind, text }}<span class={kind}>{plain(text)}</span>{/each}</pre>
{:else}
  <p class="empty">The state is unchanged.</p>
{/if}
