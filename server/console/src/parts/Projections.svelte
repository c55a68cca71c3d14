<!-- The sources of each projection, with their lag. -->
<script lang="ts">
  import type { ProjectionStatus, SourceStatus } from "../gen/callboard/control/v1/queries_pb";
  import { api } from "../lib/api";
  import { count, millis, NOTHING } from "../lib/format";
  import { poll } from "../lib/live.svelte";
  import { progress } from "../lib/queries";
  import { route } from "../lib/route.svelte";
  import { scoped } from "../lib/session.svelte";
  import Panel from "./Panel.svelte";
  import Table from "./Table.svelte";
  import Text from "./Text.svelte";

  const listed = poll(() => ({ system: route.system }), api.queries.listProjections, 5_000);
  const rows = $derived(
    listed.data?.projections.flatMap((projection) =>
      (projection.sources.length ? projection.sources : [undefined]).map((source, at) => ({ projection, source, key: `${projection.type}/${at}` })),
    ),
  );

  function status({ clearing, needsRebuild, rebuildCause, rebuilding, switching }: ProjectionStatus, source?: SourceStatus): [tone: string, label: string, detail?: string] {
    if (clearing) return ["busy", "clearing", progress(clearing)];
    if (needsRebuild) return ["warn", "needs rebuild", rebuildCause];
    if (source?.problem) return ["bad", "stopped", source.problem];
    if (source?.failure) return ["bad", "failing", source.failure];
    if (source?.deadLetters) return ["bad", "missing changes"];
    const build = source?.build ?? switching;
    if (build || rebuilding) return ["busy", rebuilding ? "rebuilding" : "building", build && progress(build)];
    return source?.pending ? ["busy", "catching up"] : ["good", "up to date"];
  }
</script>

<Panel title="Projections" class="capped" empty={rows?.length === 0 && scoped("No projections.")}>
  <Table
    columns={[["Projection", 10], ["Source", 9], ["Action", 9], ["Pending", 6, "num"], ["Lag", 6, "num"], ["Dead letters", 7, "num"], ["Status"]]}
    {rows}
    key={({ key }) => key}
    source={listed}
    empty=""
  >
    {#snippet cells({ projection, source })}
      {const [tone, label, detail] = $derived(status(projection, source))}
      {const bound = $derived(source?.truncated ? "≥ " : "")}
      <td><Text text={projection.type} /></td>
      <td><Text text={source?.definition?.type} /></td>
      <td><Text text={source?.definition?.action} /></td>
      <td class="num">{bound}{count(source?.pending ?? 0)}</td>
      <td class="num">{source?.pending ? bound + millis(source.lagMs) : NOTHING}</td>
      <td class="num">{bound}{count(source?.deadLetters ?? 0)}</td>
      <td><span class={["badge", tone]}>{label}</span> <Text text={detail} /></td>
    {/snippet}
  </Table>
</Panel>
