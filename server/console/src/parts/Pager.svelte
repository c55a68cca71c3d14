<script lang="ts">
  import type { Pages } from "../lib/live.svelte";

  /** `next` is the token of the next page. It is out of date while `loading` is true, and is then not used. */
  const { pages, next, loading = false }: { pages: Pages; next?: string; loading?: boolean } = $props();
  const [back, on] = $derived([pages.number > 1, !!next && !loading]);
</script>

<!-- Use aria-disabled, because a button with the attribute `disabled` would lose the keyboard focus. -->
<span class="pager">
  <button class="square" aria-label="Previous page" aria-disabled={!back} onclick={() => back && pages.turn()}>‹</button>
  <span>{pages.number}</span>
  <button class={["square", next && "more"]} aria-label="Next page" aria-disabled={!on} onclick={() => on && pages.turn(next)}>›</button>
</span>
