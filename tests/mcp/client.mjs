// Signs in as `ann` with an official client, which knows only the endpoint's URL. Prints what it lists and calls.
//
//   node client.mjs URL v1|legacy|auto
const [url, mode] = process.argv.slice(2);

const modules =
  mode === "v1"
    ? ["index", "streamableHttp", "auth-extensions"].map((name) => `@modelcontextprotocol/sdk/client/${name}.js`)
    : ["@modelcontextprotocol/client"];
const loaded = await Promise.all(modules.map((name) => import(name)));
const { Client, ClientCredentialsProvider, StreamableHTTPClientTransport } = Object.assign({}, ...loaded);

const authProvider = new ClientCredentialsProvider({ clientId: "ann", clientSecret: "only-for-tests" });
const client = new Client({ name: "test", version: "1" }, mode === "v1" ? {} : { versionNegotiation: { mode } });
const transport = new StreamableHTTPClientTransport(new URL(url), { authProvider });
await client.connect(transport);
const { tools } = await client.listTools();
const added = await client.callTool({ name: "add_to_cart", arguments: { sku: mode, quantity: 2 } });
const refused = await client.callTool({ name: "add_to_cart", arguments: { sku: mode, quantity: 0 } });
const run = await client.callTool({ name: "refund", arguments: { order: 1, needs_approval: false } });
const names = tools.map((tool) => tool.name);
console.log(JSON.stringify({ revision: transport.protocolVersion, names, added, refused, run }));
await client.close();
