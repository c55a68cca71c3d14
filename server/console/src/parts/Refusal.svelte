<!-- Shows an error in place of the content that failed to load. -->
<script lang="ts">
  import { plain } from "../lib/format";

  const { problem }: { problem: { reason: string; message: string } } = $props();
</script>

<p class="refusal" role="alert"><bdi class="badge bad">{plain(problem.reason)}</bdi> <bdi>{plain(problem.message, "\n")}</bdi></p>
