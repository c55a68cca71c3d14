<!-- Explains why connectors have no figures. -->
<script lang="ts">
  import type { Connectors } from "../lib/connectors";
  import { moment } from "../lib/format";

  const { connectors }: { connectors?: Connectors } = $props();
</script>

{#if connectors?.all.length && !connectors.processes}
  <p class="notice" role="status">
    No connector process is running. Start callboard-connect.
    {#if connectors.reportedAtMs}The last report is from {moment(connectors.reportedAtMs)}.{/if}
  </p>
{/if}
