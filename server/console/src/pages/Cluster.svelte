<script lang="ts">
  import { NodeState } from "../gen/callboard/control/v1/control_pb";
  import { isUnconfirmed, titleOf } from "../lib/alerts";
  import { api } from "../lib/api";
  import { clock, count, counted, millis, moment, NOTHING, word } from "../lib/format";
  import { Operation, follow, getCatalog, Newest, Pages, poll } from "../lib/live.svelte";
  import { scoped } from "../lib/session.svelte";
  import Confirm from "../parts/Confirm.svelte";
  import Facts from "../parts/Facts.svelte";
  import Outcome from "../parts/Outcome.svelte";
  import Pager from "../parts/Pager.svelte";
  import Panel from "../parts/Panel.svelte";
  import Refusal from "../parts/Refusal.svelte";
  import ShardMap from "../parts/ShardMap.svelte";
  import Table from "../parts/Table.svelte";
  import Text from "../parts/Text.svelte";

  const catalog = getCatalog();
  // Poll as well as watch, because remaining lease times change without an event.
  const polled = poll(() => ({}), api.node.getHealth, 2_000);
  const status = $derived(polled.data?.status);
  const backup = $derived(polled.data?.health?.backup);
  const unconfirmed = $derived(polled.data && isUnconfirmed(polled.data));
  const events = new Newest<{ at: number; text: string }>();
  const watched = follow(() => ({}), api.cluster.watchClusterStatus, (change) => {
    for (const { text } of change.events) events.add({ at: Date.now(), text });
  });
  const pages = new Pages();
  const page = $derived(pages.of(catalog.data?.types.map(({ definition }) => definition?.name ?? "") ?? [], 12));
  const operation = new Operation(polled.refresh);

  const drain = (nodeId: bigint): Promise<void> =>
    operation.run(async (options) => `Node ${nodeId} is handing off ${counted((await api.cluster.drainNode({ nodeId }, options)).shardsOwned, "shard")}.`);
  const undrain = (nodeId: bigint): Promise<void> =>
    operation.run(async (options) => {
      await api.cluster.undrainNode({ nodeId }, options);
      return `Node ${nodeId} can own shards again.`;
    });
</script>

{#each polled.data?.health?.problems ?? [] as problem (`${problem.reason} ${problem.nodeId}`)}
  <p class="notice"><b>{polled.data && titleOf(problem, polled.data)}.</b> <Text text={[problem.text, problem.advice].filter(Boolean).join(": ")} /></p>
{/each}
<Panel title="Nodes" note={status && `As node ${status.nodeId} sees them; term ${status.term}, view ${status.viewVersion}`}>
  <Table
    columns={[["Node", 6.5], ["State", 8], ["Role", 5.5], ["Address"], ["Version", 6], ["Shards", 5.5, "num"], ["Moving", 7, "num"], ["Lease left", 6.5, "num"], ["", 7]]}
    rows={status?.nodes}
    key={({ nodeId }) => nodeId}
    source={polled}
    empty="No nodes."
  >
    {#snippet cells(node)}
      <td><span class="legend node{node.nodeId % 6n}"><b>Node {node.nodeId}</b></span></td>
      <td>
        {#if node.unresponsive}
          <span class="badge bad">{unconfirmed ? "unconfirmed" : "unresponsive"}</span>
        {:else}
          <span class="badge {['', 'good', 'warn', 'bad'][node.state]}">{word(NodeState, node.state)}</span>
        {/if}
      </td>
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
  <Panel title="Backup" note={backup?.continuous ? "Continuous" : "Scheduled"} empty={!backup && "No automatic backup. Set backup.url to turn it on."}>
    {#if backup?.latestMs}
      <Facts facts={{ Age: backup.ageMs ? millis(backup.ageMs) : "up to date", Latest: moment(backup.latestMs) }} />
    {:else}
      <p class="empty">This node knows of no finished backup.</p>
    {/if}
  </Panel>
  <Panel title="Shards" note="Shard ownership by type">
    {#snippet tools()}<Pager {pages} next={page.next} />{/snippet}
    <div class="maps">
      {#each page.rows as type (type)}
        <ShardMap {type} nodes={status.nodes.map(({ nodeId }) => nodeId)} view={status.viewVersion} />
      {:else}
        {#if catalog.problem}
          <Refusal problem={catalog.problem} />
        {:else if !catalog.loading}
          <p class="empty">{scoped("No types, and so no shards.")}</p>
        {/if}
      {/each}
    </div>
    {#if page.next}<p class="continues">More types are on the next page.</p>{/if}
  </Panel>
  <Panel title="Events" class="low" note="Received while this page was visible and connected">
    <Table columns={[["Time", 6], ["Event"]]} rows={events.items} key={({ id }) => id} source={watched} cut={events.cut} empty="No events received.">
      {#snippet cells({ item })}<td class="dim">{clock(item.at)}</td><td><Text text={item.text} /></td>{/snippet}
    </Table>
  </Panel>
{/if}
<Outcome {operation} />
