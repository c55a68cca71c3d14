// The page calls the node directly, with the user's own token. Calls, channels and the live query share one WebSocket.
import { connect } from "@callboard/sdk/browser";

const element = (id) => document.getElementById(id);
const config = fetch("config.json").then((response) => response.json());
let client;
let lotKey;
let leaveLot;
let lotVersion = -1;
let walletVersion = -1;

async function jsonOf(response) {
  const body = await response.json();
  if (!response.ok) throw new Error(body.message);
  return body;
}

async function fetchToken(name) {
  return (await jsonOf(await fetch(`token?${new URLSearchParams({ name })}`, { method: "POST" }))).token;
}

function showError(error) {
  element("error").textContent = error?.message ?? "";
}

// Users choose their names, so all text goes in through textContent and never as HTML.
function showLot(lot) {
  if (lot.version <= lotVersion) return;
  lotVersion = lot.version;
  element("title").textContent = lot.title || "Auction";
  element("bid").hidden = lot.status !== "open";
  element("status").textContent = {
    new: "Not open yet.",
    open: `Closes at ${new Date(lot.closesAtMs).toLocaleTimeString()}.`,
    closed: lot.bids[0] ? `Sold for ${lot.bids[0].amount}.` : "Closed without a bid.",
  }[lot.status];
  const items = lot.bids.map(({ bidder, amount }) => {
    const item = document.createElement("li");
    item.append(`${amount} by `, Object.assign(document.createElement("bdi"), { textContent: bidder }));
    return item;
  });
  element("bids").replaceChildren(...items);
}

function showWallet({ balance, held, version }) {
  if (version <= walletVersion) return;
  walletVersion = version;
  element("wallet").textContent = `balance ${balance}, held ${held}`;
}

function showOpenLots({ rows }) {
  const items = rows.map(({ key, title, bids }) => {
    const item = document.createElement("li");
    const button = Object.assign(document.createElement("button"), { textContent: title, onclick: () => selectLot(key) });
    item.append(button, bids[0] ? ` at ${bids[0].amount}` : " without bids");
    return item;
  });
  element("lots").replaceChildren(...items);
}

/** Shows an actor's state, and then each state that it publishes. Returns a function that stops the updates. */
function follow(actor, channel, show) {
  // Load the state only after the subscription has started. In the opposite order, the page would miss a bid that is
  // placed between the two steps.
  const load = () => client.call(actor, "show").then(show, showError);
  return client.subscribe(channel, show, { onSubscribed: load, onMissed: load, onError: showError });
}

function selectLot(key) {
  leaveLot?.();
  [lotKey, lotVersion] = [key, -1];
  // Hide the form until the new lot is shown, so that nobody bids on it under the old title.
  element("bid").hidden = true;
  leaveLot = follow({ type: "Lot", key }, `lot-${key}`, (lot) => key === lotKey && showLot(lot));
}

function onSubmit(id, handle) {
  element(id).onsubmit = (event) => {
    event.preventDefault();
    showError();
    handle(new FormData(event.target)).catch(showError);
  };
}

onSubmit("sign-in", async (form) => {
  const name = form.get("user");
  const { node } = await config;
  client?.close();
  client = connect({ server: node, token: () => fetchToken(name) });
  client.onStatus(({ state }) => (element("offline").hidden = state !== "reconnecting"));
  element("user").textContent = name;
  element("sign-in").hidden = true;
  element("auction").hidden = false;
  client.watch("Lot", "openLots", {}, showOpenLots, { onError: showError });
  follow({ type: "Wallet", key: name }, `wallet-${name}`, showWallet);
  selectLot(new URLSearchParams(location.search).get("lot") ?? "vase");
});

onSubmit("bid", (form) => client.call({ type: "Lot", key: lotKey }, "bid", { amount: Number(form.get("amount")) }));
