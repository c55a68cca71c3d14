<script lang="ts">
  const { text }: { text: string } = $props();
  let copied = $state<string>();
</script>

<!-- Browsers allow clipboard access only in secure contexts. -->
{#if isSecureContext}
  <button class="copy" onclick={() => navigator.clipboard.writeText(text).then(() => (copied = text), () => {})} onblur={() => (copied = undefined)}>
    {copied === text ? "Copied" : "Copy"}
  </button>
{/if}
