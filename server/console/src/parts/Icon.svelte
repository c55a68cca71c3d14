<script lang="ts">
  const { path }: { path: string } = $props();
</script>

<svg class="icon" viewBox="0 0 24 24" aria-hidden="true"><path d={path} /></svg>
