<script lang="ts">
  import { NodeState } from "../gen/callboard/control/v1/control_pb";
  import { api } from "../lib/api";
  import { clock, count, counted, millis, NOTHING, word } from "../lib/format";
  import { Deed, follow, getCatalog, Newest, Pages, poll } from "../lib/live.svelte";
  import Confirm from "../parts/Confirm.svelte";
  import Outcome from "../parts/Outcome.svelte";
  import Pager from "../parts/Pager.svelte";
  import Panel from "../parts/Panel.svelte";
  import ShardMap from "../parts/ShardMap.svelte";
  import Table from "../parts/Table.svelte";
  import Text from "../parts/Text.svelte";

  const catalog = getCatalog();
  // Leases run down without an event.
  const polled = poll(() => ({}), api.cluster.getClusterStatus, 2_000);
  const status = $derived(polled.data);
  const events = new Newest<{ at: number; text: string }>();
  const watched = follow(() => ({}), api.cluster.watchClusterStatus, (change) => {
    for (const { text } of change.events) events.add({ at: Date.now(), text });
  });
  const pages = new Pages();
  const page = $derived(pages.of(catalog.data?.types.map(({ definition }) => definition?.name ?? "") ?? [], 12));
  const deed = new Deed(polled.refresh);

  const drain = (nodeId: bigint): Promise<void> =>
    deed.run(async (options) => `Node ${nodeId} gives away ${counted((await api.cluster.drainNode({ nodeId }, options)).shardsOwned, "shard")}.`);
  const undrain = (nodeId: bigint): Promise<void> =>
    deed.run(async (options) => {
      await api.cluster.undrainNode({ nodeId }, options);
      return `Node ${nodeId} takes shards again.`;
    });
</script>

<Panel title="Nodes" note={status && `As node ${status.nodeId} sees them; term ${status.term}, view ${status.viewVersion}`}>
  <Table
    columns={[["Node", 6.5], ["State", 6.5], ["Role", 5.5], ["Address"], ["Version", 6], ["Shards", 5.5, "num"], ["Moving", 7, "num"], ["Lease left", 6.5, "num"], ["", 7]]}
    rows={status?.nodes}
    key={({ nodeId }) => nodeId}
    source={polled}
    empty="No nodes."
  >
    {#snippet cells(node)}
      <td><span class="legend node{node.nodeId % 6n}"><b>Node {node.nodeId}</b></span></td>
      <td><span class="badge {['', 'good', 'warn', 'bad'][node.state]}">{word(NodeState, node.state)}</span></td>
      <td>{node.nodeId === status?.leaderId ? "leader" : node.voter ? "voter" : "learner"}</td>
      <td class="mono"><Text text={node.address} /></td>
      <td><Text text={node.version} /></td>
      <td class="num">{count(node.shardsOwned)}</td>
      <td class="num">{node.shardsArriving || node.shardsLeaving ? `+${node.shardsArriving} −${node.shardsLeaving}` : NOTHING}</td>
      <td class="num">{node.leaseRemainingMs === undefined ? NOTHING : millis(node.leaseRemainingMs)}</td>
      <td class="do">
        {#if node.state === NodeState.DRAINING}
          <button onclick={() => undrain(node.nodeId)}>Undrain</button>
        {:else if node.state === NodeState.UP && status?.nodes[1]}
          <Confirm label="Drain" run={() => drain(node.nodeId)} />
        {/if}
      </td>
    {/snippet}
  </Table>
</Panel>
{#if status}
  <Panel title="Shards" note="Which node owns which, by type">
    {#snippet tools()}<Pager {pages} next={page.next} />{/snippet}
    <div class="maps">
      {#each page.rows as type (type)}
        <ShardMap {type} nodes={status.nodes.map(({ nodeId }) => nodeId)} view={status.viewVersion} />
      {:else}
        <p class="empty">This system has no types, and so no shards.</p>
      {/each}
    </div>
  </Panel>
  <Panel title="Events" class="low" note="Since this page was opened">
    <Table columns={[["Time", 6], ["What happened"]]} rows={events.items} key={({ id }) => id} source={watched} empty="Nothing has changed.">
      {#snippet cells({ item })}<td class="dim">{clock(item.at)}</td><td><Text text={item.text} /></td>{/snippet}
    </Table>
  </Panel>
{/if}
<Outcome {deed} />
