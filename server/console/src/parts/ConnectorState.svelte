<script lang="ts">
  const { state = "starting" }: { state?: string } = $props();
  const TONES: Record<string, string> = { running: "good", starting: "busy", paused: "warn", waiting: "warn", failing: "bad", stopped: "bad" };
</script>

<span class={["badge", TONES[state]]}>{state}</span>
