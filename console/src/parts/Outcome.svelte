<!-- Shows the result of a user's operation. It floats, so that the layout does not shift. -->
<script lang="ts">
  import { plain } from "../lib/format";
  import type { Deed } from "../lib/live.svelte";
  import Refusal from "./Refusal.svelte";

  let { deed }: { deed: Deed } = $props();
</script>

<div class="outcome" role="status">
  {#if deed.problem || deed.said}
    <div>
      {#if deed.problem}<Refusal problem={deed.problem} />{:else}<p>{plain(deed.said)}</p>{/if}
      <button onclick={() => deed.forget()}>Close</button>
    </div>
  {/if}
</div>
