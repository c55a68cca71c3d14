<!-- A button for irreversible actions, which must be pressed twice. -->
<script lang="ts">
  const { label, run }: { label: string; run: () => void } = $props();
  let armed = $state(false);

  function pressed({ detail }: MouseEvent): void {
    // A double click must not count as confirmation.
    if (detail > 1) return;
    if (armed) run();
    armed = !armed;
  }
</script>

<button class={["confirm", armed && "armed"]} onclick={pressed} onblur={() => (armed = false)}>
  <span>{label}</span><span>Sure?</span>
</button>
