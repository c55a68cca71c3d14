<!-- Shows the result of a user's operation. It floats, so that the layout does not shift. -->
<script lang="ts">
  import { plain } from "../lib/format";
  import type { Operation } from "../lib/live.svelte";
  import Refusal from "./Refusal.svelte";

  let { operation }: { operation: Operation } = $props();
</script>

<div class="outcome" role="status">
  {#if operation.problem || operation.resultText}
    <div>
      {#if operation.problem}<Refusal problem={operation.problem} />{:else}<p>{plain(operation.resultText)}</p>{/if}
      <button onclick={() => operation.forget()}>Close</button>
    </div>
  {/if}
</div>
