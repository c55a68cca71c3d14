<!-- Users' text on one line. It cannot turn round, or hide, what stands beside it. -->
<script lang="ts">
  import { plain } from "../lib/format";

  const { text = "" }: { text?: string } = $props();
  const shown = $derived(plain(text.slice(0, 2_048)));
</script>

<bdi title={shown}>{shown}</bdi>
