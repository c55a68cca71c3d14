<!-- A button for what cannot be taken back: it has to be pressed twice. -->
<script lang="ts">
  const { label, run }: { label: string; run: () => void } = $props();
  let armed = $state(false);

  function pressed({ detail }: MouseEvent): void {
    // A double click is one decision.
    if (detail > 1) return;
    if (armed) run();
    armed = !armed;
  }
</script>

<button class={["confirm", armed && "armed"]} onclick={pressed} onblur={() => (armed = false)}>
  <span>{label}</span><span>Sure?</span>
</button>
