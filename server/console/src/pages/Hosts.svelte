<!-- Lists host processes. A host in cluster mode has a session on each node, and is shown as one row. -->
<script lang="ts">
  import type { Host } from "../gen/callboard/control/v1/control_pb";
  import { api } from "../lib/api";
  import { count, instance, moment, NOTHING, sdkName, unresponsiveNote } from "../lib/format";
  import { Pages, poll } from "../lib/live.svelte";
  import { route } from "../lib/route.svelte";
  import { scoped } from "../lib/session.svelte";
  import Pager from "../parts/Pager.svelte";
  import Panel from "../parts/Panel.svelte";
  import Table from "../parts/Table.svelte";
  import Text from "../parts/Text.svelte";

  const prefix = `${route.system}/`;
  const listed = poll(() => ({ allNodes: true }), api.hosts.listHosts, 3_000);
  const hosts = $derived.by(() => {
    const found = new Map<string, { id: string; host: Host; sessions: Host[]; types: string[] }>();
    for (const host of listed.data?.hosts ?? []) {
      const types = host.types.filter((type) => type.startsWith(prefix)).map((type) => type.slice(prefix.length));
      if (host.types.length && !types.length) continue;
      const id = `${host.instanceId || `${host.nodeId} ${host.sessionId}`} ${types}`;
      found.set(id, { id, host, types, sessions: [...(found.get(id)?.sessions ?? []), host] });
    }
    return [...found.values()].sort((a, b) => a.id.localeCompare(b.id));
  });
  const pages = new Pages();
  const page = $derived(pages.of(hosts, 50));
</script>

<Panel title="Hosts" note={listed.data && (unresponsiveNote(listed.data.silentNodes) || `${count(hosts.length)} listed`)}>
  {#snippet tools()}<Pager {pages} next={page.next} />{/snippet}
  <Table
    columns={[["Host", 10], ["State", 6], ["SDK", 9], ["Version", 6], ["Types"], ["Nodes", 6], ["Turns / credits", 7.5, "num"], ["Since", 9, "num"]]}
    rows={page.rows}
    key={({ id }) => id}
    source={listed}
    next={page.next}
    empty={scoped(`No host of this system is connected${listed.data?.silentNodes.length ? " to the nodes that answered" : ""}.`)}
  >
    {#snippet cells({ host, sessions, types })}
      {const draining = $derived(sessions.some((it) => it.draining))}
      {const sum = $derived((field: "inFlight" | "credits") => count(sessions.reduce((all, it) => all + it[field], 0)))}
      <td><Text text={instance(host.instanceId)} /><small class="dim"><Text text={host.remoteAddress} /></small></td>
      <td><span class="badge {draining ? 'warn' : 'good'}">{draining ? "draining" : "serving"}</span></td>
      <td><Text text={sdkName(host.sdk)} /><small class="dim"><Text text={host.runtime} /></small></td>
      <td><Text text={host.version || NOTHING} /></td>
      <td><Text text={types.join(", ")} /></td>
      <td><Text text={sessions.map(({ nodeId }) => nodeId).join(", ")} /></td>
      <td class="num">{sum("inFlight")} <span class="dim">/ {sum("credits")}</span></td>
      <td class="num dim">{moment(host.connectedAtMs)}</td>
    {/snippet}
  </Table>
</Panel>
