<script lang="ts">
  import { type Actor, ActorCondition } from "../gen/callboard/control/v1/control_pb";
  import { word } from "../lib/format";

  const { actor }: { actor: Actor } = $props();
  const { condition, stuck, trouble } = $derived(actor);
  const tone = $derived(stuck || trouble ? "bad" : condition > ActorCondition.IDLE ? "busy" : condition ? "good" : "");
</script>

<span class="badge {tone}">{stuck ? "stuck: " : ""}{condition ? word(ActorCondition, condition) : "stored"}</span>
