<script lang="ts">
  import { changeConnector, type Connector, figure, pendingOf, readConnectors } from "../lib/connectors";
  import { millis, moment, NOTHING, rate } from "../lib/format";
  import { Operation, poll } from "../lib/live.svelte";
  import { partitionOf } from "../lib/partitions";
  import { link, route } from "../lib/route.svelte";
  import Code from "../parts/Code.svelte";
  import Confirm from "../parts/Confirm.svelte";
  import ConnectorState from "../parts/ConnectorState.svelte";
  import Facts from "../parts/Facts.svelte";
  import NoConnectorProcess from "../parts/NoConnectorProcess.svelte";
  import Outcome from "../parts/Outcome.svelte";
  import Panel from "../parts/Panel.svelte";
  import Refusal from "../parts/Refusal.svelte";
  import Table from "../parts/Table.svelte";
  import Text from "../parts/Text.svelte";

  const name = route.get("key");
  const listed = poll(() => true, (_, options) => readConnectors(options), 2_000);
  const connector = $derived(listed.data?.all.find((it) => it.name === name));
  const status = $derived(connector?.status);
  const partitions = $derived(Object.entries(status?.partitions ?? {}));
  const operation = new Operation(listed.refresh);
  let position = $state("");
  let selected = $state("");
  const selection = $derived(selected ? partitionOf(selected, connector?.logs).selection : {});

  const request = (action: "pause" | "resume" | "seek", more = {}): Promise<void> =>
    operation.run(async (options) => {
      await changeConnector(action, { name, ...more }, options);
      return `Requested: ${action} ${name}`;
    });

  // All sources of a system send from one actor type, so the filter cannot select a single source.
  const deadLettersOf = ({ kind, system }: Connector): string =>
    link("dead-letters", kind === "sink" ? { system, target: `sink.${name}` } : { system, type: "callboard.connect.Cursor" });
</script>

{#snippet problem(title: string, text?: string | null)}
  {#if text}<h3>{title}</h3><div class="stack"><Code {text} colours={false} /></div>{/if}
{/snippet}

<NoConnectorProcess connectors={listed.data} />
{#if listed.problem}
  <Refusal problem={listed.problem} />
{:else if connector}
  <Panel title="Status" note="Counts are totals since the processes started">
    {#snippet tools()}
      <a href={deadLettersOf(connector)}>{connector.kind === "sink" ? "Dead letters" : "Dead letters of all sources"}</a>
      {#if status}
        <button class="steady" onclick={() => request(connector.paused ? "resume" : "pause")}>{connector.paused ? "Resume" : "Pause"}</button>
      {/if}
    {/snippet}
    <Facts
      facts={{
        Kind: `${connector.broker} ${connector.kind} in ${connector.system}`,
        "Events/s": rate(status?.rate),
        Lag: figure(status?.lag),
        Pending: pendingOf(connector.kind, status),
        Accepted: figure(status?.counts.accepted),
        Filtered: figure(status?.counts.filtered),
        Duplicates: figure(status?.counts.duplicates),
        "Dead letters": figure(status?.counts.dead_letters),
        Missed: figure(status?.counts.missed),
      }}
    >
      <div><dt>State</dt><dd><ConnectorState state={connector.state} /></dd></div>
    </Facts>
    {#if status?.cause !== status?.last_error?.message}{@render problem("Cause", status?.cause)}{/if}
    {@render problem(`Last error, at ${moment(status?.last_error?.at_ms ?? 0)}`, status?.last_error?.message)}
    {@render problem("The last seek was rejected", connector.seek_error)}
  </Panel>
  {#if connector.log && status}
    <div class="filters">
      <label class="field"><span>Position</span><input bind:value={position} /></label>
      <label class="field">
        <span>Partition</span>
        <select aria-label="Partition" bind:value={selected}>
          <option value="">All</option>
          {#each partitions as [index] (index)}<option value={index}>{partitionOf(index, connector.logs).label}</option>{/each}
        </select>
      </label>
      <Confirm label="Seek" run={() => request("seek", { to: position, ...selection })} />
      <span class="dim">Enter earliest, latest, a time or an offset. A seek repeats or skips events.</span>
    </div>
  {/if}
  {#if partitions.length}
    <Panel title="Partitions">
      <Table
        columns={[["Partition", connector.logs ? 16 : 6], ["State", 6.5], ["Process"], ["Offset", 9, "num"], ["Lag", 6, "num"], ["Pending", 6, "num"], ["Stalled for", 7, "num"]]}
        rows={partitions}
        key={([index]) => index}
        source={listed}
        empty=""
      >
        {#snippet cells([index, it])}
          <td><Text text={partitionOf(index, connector.logs).label} /></td>
          <td><ConnectorState state={it.state} /></td>
          <td><Text text={it.instance} /></td>
          <td class="num">{it.offset ?? NOTHING}</td>
          <td class="num">{figure(it.lag)}</td>
          <td class="num">{figure(it.pending)}</td>
          <td class="num">{it.stalled_seconds ? millis(it.stalled_seconds * 1e3) : NOTHING}</td>
        {/snippet}
      </Table>
    </Panel>
  {/if}
  <div class="pair">
    <Panel title="Processes">
      <Table columns={[["Process"], ["State", 6.5], ["Events/s", 6, "num"]]} rows={connector.instances} key={(it) => it.name} source={listed} empty="None is running.">
        {#snippet cells(it)}
          <td><Text text={it.name} /><small class="dim"><Text text={it.status?.cause ?? ""} /></small></td>
          <td><ConnectorState state={it.status?.state} /></td>
          <td class="num">{rate(it.status?.rate)}</td>
        {/snippet}
      </Table>
    </Panel>
    <Panel title="Definition"><Code text={JSON.stringify(connector.definition, null, 2)} /></Panel>
  </div>
{:else if listed.data}
  <p class="empty">There is no such connector. <a href={link("connectors")}>Show all connectors</a></p>
{/if}
<Outcome {operation} />
