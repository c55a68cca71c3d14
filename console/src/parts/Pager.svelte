<script lang="ts">
  import type { Pages } from "../lib/live.svelte";

  /** `next` is the token of the next page; while `loading` it is still that of the page before. */
  const { pages, next, loading = false }: { pages: Pages; next?: string; loading?: boolean } = $props();
  const [back, on] = $derived([pages.number > 1, !!next && !loading]);
</script>

<!-- A disabled button would lose the keyboard's focus. -->
<span class="pager">
  <button class="square" aria-label="Previous page" aria-disabled={!back} onclick={() => back && pages.turn()}>‹</button>
  <span>{pages.number}</span>
  <button class="square" aria-label="Next page" aria-disabled={!on} onclick={() => on && pages.turn(next)}>›</button>
</span>
