<script lang="ts">
  import { ActorFilter, ActorOrder } from "../gen/callboard/control/v1/control_pb";
  import { api } from "../lib/api";
  import { bytes, count, gist, moment, NOTHING, unresponsiveNote, since } from "../lib/format";
  import { Pages, poll } from "../lib/live.svelte";
  import { actorLink, route } from "../lib/route.svelte";
  import Condition from "../parts/Condition.svelte";
  import Field from "../parts/Field.svelte";
  import Pager from "../parts/Pager.svelte";
  import Panel from "../parts/Panel.svelte";
  import Table from "../parts/Table.svelte";
  import Text from "../parts/Text.svelte";
  import TypeField from "../parts/TypeField.svelte";

  const FILTERS = new Map([["busy", ActorFilter.BUSY], ["stuck", ActorFilter.STUCK], ["failing", ActorFilter.FAILING]]);
  const ORDERS = new Map([["mailbox", ActorOrder.MAILBOX], ["state", ActorOrder.STATE]]);

  const wanted = $derived.by(() => {
    const [name, ...value] = route.get("tag").split("=");
    return {
      system: route.system,
      type: route.get("type"),
      keyPrefix: route.get("prefix"),
      tags: name ? { [name]: value.join("=") } : {},
      only: FILTERS.get(route.get("only")),
      order: ORDERS.get(route.get("order")),
    };
  });
  const bySize = $derived(wanted.order === ActorOrder.STATE);
  const pages = new Pages(() => wanted);
  const listed = poll(
    () => (wanted.type ? { ...wanted, pageSize: 50, pageToken: pages.token } : undefined),
    api.actors.listActors,
    // Poll size and tag queries less often, because they scan thousands of rows per page.
    () => (bySize || route.get("tag") ? 60_000 : 5_000),
  );
  const next = $derived(listed.data?.nextPageToken);
  const silent = $derived(listed.data?.silentNodes ?? []);
  const empty = $derived.by(() => {
    if (!wanted.type) return "Choose a type.";
    if (next) return "No matches among these keys; the next page may have some.";
    if (silent.length) return "No matching actors on the nodes that responded.";
    if (pages.number > 1) return "No more actors.";
    return wanted.only || wanted.order === ActorOrder.MAILBOX ? "No actor in memory matches." : "No such actors.";
  });
  const partial = $derived(bySize && (!!next || pages.number > 1));
</script>

<div class="filters">
  <TypeField />
  <Field name="prefix" label="Key begins with" />
  <Field name="tag" label="Tag" placeholder="name=value" whole />
  <Field name="only" label="Show" options={[["", "All"], ["busy", "Busy"], ["stuck", "Stuck"], ["failing", "Failing"]]} />
  <Field name="order" label="Order" options={[["", "By key"], ["mailbox", "Largest mailbox"], ["state", "Largest state"]]} />
</div>
<Panel title="Actors" note={unresponsiveNote(silent) || (partial ? "Each page shows the largest states among the next 20,000 keys." : "")}>
  {#snippet tools()}<Pager {pages} {next} loading={listed.loading} />{/snippet}
  <Table
    columns={[["Key"], ["Condition", 9], ["Activity"], ["Mailbox", 5.5, "num"], ["State", 5.5, "num"], ["Revision", 6, "num"], ["Node", 4, "num"], ["Committed", 9.5, "num"]]}
    rows={listed.data?.actors}
    key={({ actor }) => actor?.key}
    source={listed}
    {next}
    {empty}
  >
    {#snippet cells(row)}
      {const unknown = $derived(silent.includes(row.shard?.nodeId ?? 0n))}
      <td>{#if row.actor}<a href={actorLink(row.actor)}><Text text={row.actor.key} /></a>{/if}</td>
      <td><Condition actor={row} {unknown} /></td>
      <td class="dim"><Text text={row.running ? `${row.running.action}, for ${since(row.running.sinceMs)}` : gist(row.trouble)} /></td>
      <td class="num">{unknown ? NOTHING : count(row.mailboxDepth)}</td>
      <td class="num">{bytes(row.stateBytes)}</td>
      <td class="num">{count(row.revision)}</td>
      <td class="num">{row.shard?.nodeId || NOTHING}</td>
      <td class="num dim">{moment(row.updatedAtMs)}</td>
    {/snippet}
  </Table>
</Panel>
