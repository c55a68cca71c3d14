<script lang="ts">
  import { type Actor, ActorCondition } from "../gen/callboard/control/v1/control_pb";
  import { word } from "../lib/format";

  /** `unknown` means that the actor's node did not answer. */
  const { actor, unknown = false }: { actor: Actor; unknown?: boolean } = $props();
  const { condition, stuck, trouble, revision } = $derived(actor);
  const tone = $derived(stuck || trouble ? "bad" : condition > ActorCondition.IDLE ? "busy" : condition ? "good" : "");
  const inactive = $derived(unknown ? "unknown" : revision ? "stored" : "not in memory");
</script>

<span class="badge {tone}">{stuck ? "stuck: " : ""}{condition ? word(ActorCondition, condition) : inactive}</span>
