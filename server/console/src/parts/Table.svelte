<!-- A table with fixed column widths. Shows an error or a message if there are no rows. -->
<script lang="ts" generics="Row">
  import type { Snippet } from "svelte";

  import type { Problem } from "../lib/api";
  import { marksOverflow } from "../lib/overflow";
  import Refusal from "./Refusal.svelte";

  interface Props {
    /** Each column's name, width in rem, and alignment. Columns without a width share the remaining space. */
    columns: [name: string, width?: number, align?: "num"][];
    rows: Row[] | undefined;
    key: (row: Row) => unknown;
    source: { problem: Problem | undefined; loading?: boolean };
    empty: string;
    cells: Snippet<[Row]>;
    selected?: unknown;
    /** The token of the next page, if there is one. */
    next?: string;
    /** Says which rows the list leaves out, if it has no pages. */
    cut?: string | false;
  }
  const { columns, rows, key, source, empty, cells, selected, next, cut }: Props = $props();
</script>

<div class="rows" aria-busy={source.loading} {@attach marksOverflow("tbody tr")}>
  <table style:min-width="{columns.reduce((sum, [, width = 9]) => sum + width, 0)}rem">
    <thead>
      <tr>
        {#each columns as [name, width, align]}<th class={align} style:width={width && `${width}rem`} title={name}>{name}</th>{/each}
      </tr>
    </thead>
    <tbody>
      {#each rows ?? [] as row (key(row))}<tr class={{ selected: key(row) === selected }}>{@render cells(row)}</tr>{/each}
    </tbody>
  </table>
  {#if source.problem}
    <Refusal problem={source.problem} />
  {:else if !rows?.length}
    <p class="empty">{source.loading ? "" : empty}</p>
  {:else if next || cut}
    <p class="continues">{cut || "More rows are on the next page."}</p>
  {/if}
</div>
