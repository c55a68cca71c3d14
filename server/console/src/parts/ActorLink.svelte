<script lang="ts">
  import type { ActorId } from "../gen/callboard/type/v1/type_pb";
  import { NOTHING } from "../lib/format";
  import { actorLink } from "../lib/route.svelte";
  import Text from "./Text.svelte";

  const { actor }: { actor?: ActorId } = $props();
</script>

{#if actor}<a href={actorLink(actor)}>{actor.type}/<Text text={actor.key} /></a>{:else}{NOTHING}{/if}
