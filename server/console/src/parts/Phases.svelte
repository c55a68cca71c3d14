<!-- A stacked bar of wait, host and commit times. `of` is the time that fills the full width. -->
<script lang="ts">
  import { type Phase, PHASES } from "../lib/activity.svelte";
  import { micros } from "../lib/format";

  const { times, of }: { times: Record<Phase, number>; of: number } = $props();
  const label = $derived(PHASES.map((phase) => `${phase} ${micros(times[phase])}`).join(", "));
</script>

<div class="phases" role="img" aria-label={label} title={label}>
  {#each PHASES as phase (phase)}<i class={phase} style:width="{(times[phase] / (of || 1)) * 100}%"></i>{/each}
</div>
