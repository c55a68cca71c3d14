// The page calls the node directly, with the user's own token. It needs no library.
const element = (id) => document.getElementById(id);
const lotKey = new URLSearchParams(location.search).get("lot") ?? "vase";
const config = fetch("config.json").then((response) => response.json());
let token;
let lotVersion = -1;
let walletVersion = -1;

async function jsonOf(response) {
  const body = await response.json();
  if (!response.ok) throw new Error(body.message);
  return body;
}

async function call(type, key, action, argument) {
  const url = `${(await config).node}/v1/default/${type}/${encodeURIComponent(key)}/${action}`;
  const headers = { authorization: `Bearer ${token}` };
  return jsonOf(await fetch(url, { method: "POST", headers, body: JSON.stringify(argument) }));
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

async function watch(user) {
  // One connection carries both channels. EventSource cannot set a header, so the token goes in the query.
  const query = new URLSearchParams([["channel", `lot-${lotKey}`], ["channel", `wallet-${user}`], ["access_token", token]]);
  const events = new EventSource(`${(await config).node}/v1/channels?${query}`);
  // Load the state only after the subscription has started. In the opposite order, the page would miss a bid that is
  // placed between the two steps.
  const load = () => {
    call("Lot", lotKey, "show").then(showLot, showError);
    call("Wallet", user, "show").then(showWallet, showError);
  };
  events.addEventListener("subscribed", load);
  events.addEventListener("missed", load);
  events.onmessage = ({ data }) => {
    const { channel, message } = JSON.parse(data);
    (channel.startsWith("lot-") ? showLot : showWallet)(message);
  };
  // EventSource reconnects by itself, unless the node refused it, for example because the token expired.
  events.onerror = () => {
    if (events.readyState === EventSource.CLOSED) showError(new Error("Updates have stopped. Reload the page and sign in again."));
  };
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
  ({ token } = await jsonOf(await fetch(`token?${new URLSearchParams({ name })}`, { method: "POST" })));
  element("user").textContent = name;
  element("sign-in").hidden = true;
  element("auction").hidden = false;
  await watch(name);
});

onSubmit("bid", async (form) => showLot(await call("Lot", lotKey, "bid", { amount: Number(form.get("amount")) })));
