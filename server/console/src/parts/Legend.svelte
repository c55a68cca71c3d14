<script lang="ts">
  import { PHASES } from "../lib/activity.svelte";
</script>

<span class="legends">{#each PHASES as phase (phase)}<span class="legend {phase}">{phase}</span>{/each}</span>
