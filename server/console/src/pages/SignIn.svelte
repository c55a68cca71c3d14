<script lang="ts">
  import { Code, ConnectError } from "@connectrpc/connect";

  import { api, type Problem } from "../lib/api";
  import { Operation } from "../lib/live.svelte";
  import { session } from "../lib/session.svelte";
  import Icon from "../parts/Icon.svelte";
  import Refusal from "../parts/Refusal.svelte";

  /** `problem` is the reason why the previous key was rejected. */
  const { problem, optional, done }: { problem?: Problem; optional: boolean; done: () => void } = $props();
  const operation = new Operation();
  const shown = $derived(operation.problem ?? problem);
  let typed = $state("");

  function submit(event: Event): void {
    event.preventDefault();
    void operation.run(async (options) => {
      const key = typed.trim();
      if (!/^[ -~]+$/.test(key)) throw new ConnectError("A key can contain only printable ASCII characters.", Code.InvalidArgument);
      await api.access.getIdentity({}, { ...options, headers: { authorization: `Bearer ${key}` } });
      session.use(key);
      done();
      return "";
    });
  }
</script>

<main class="sign-in">
  <form class="panel" onsubmit={submit}>
    <span class="brand"><Icon path="M6 7h12M6 12h7M6 17h10" />Callboard</span>
    <h1>Sign in</h1>
    <p class="dim">This node requires authentication. The key is kept in this tab until you close it or sign out.</p>
    <label class="field">
      <span>API key or token</span>
      <input type="password" autocomplete="off" required bind:value={typed} {@attach (input) => input.focus()} />
    </label>
    <button class="primary">Sign in</button>
    {#if optional}<button type="button" onclick={done}>Continue without a key</button>{/if}
    <p class="dim">An admin can create a key with <code>callboard keys create NAME --role viewer</code></p>
    {#if shown}<Refusal problem={shown} />{/if}
  </form>
</main>
