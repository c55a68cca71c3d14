<!-- Shows user-supplied text on one line, isolated so that it cannot reorder or hide adjacent text. -->
<script lang="ts">
  import { plain } from "../lib/format";

  const { text = "" }: { text?: string } = $props();
  const shown = $derived(plain(text.slice(0, 2_048)));
</script>

<bdi title={shown}>{shown}</bdi>
