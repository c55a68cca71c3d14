// The page calls the node directly, with the user's own token. It keeps no messages, so a reload loses nothing.
import { connect } from "@callboard/sdk/browser";

const element = (id) => document.getElementById(id);
// Models, tools and users choose the texts, so they are added as text nodes and never as HTML.
function create(tag, ...children) {
  const created = document.createElement(tag);
  created.append(...children);
  return created;
}

function showError(error) {
  element("error").textContent = error?.message ?? "";
}

async function fetchJson(url, options) {
  const response = await fetch(url, options);
  const body = await response.json();
  if (!response.ok) throw new Error(body.message);
  return body;
}

const describeCall = (call) => `${call.name} ${JSON.stringify(call.arguments)}`;

function describeEvent(event) {
  switch (event.type) {
    case "tool_result":
      return `${event.name}: ${event.error ?? event.result ?? "done"}`;
    case "approval_request":
      return `Approval requested: ${describeCall(event)}`;
    case "approval":
      return `${event.approved ? "Approved" : "Denied"} by ${event.approver ?? "timeout"}: ${describeCall(event)}`;
  }
}

function renderMessage({ role, text, events, status }) {
  const notes = [...events.map(describeEvent), { stopped: "Stopped.", failed: "The reply failed." }[status]];
  const items = notes.filter(Boolean).map((note) => create("li", note));
  return Object.assign(create("article", create("p", text), create("ul", ...items)), { className: role });
}

function showChat(client, name) {
  const conversation = { type: "Conversation", key: name };
  let unfollow;

  function followReply(key) {
    unfollow?.();
    element("live").replaceChildren();
    element("stop").hidden = !key;
    element("send").disabled = Boolean(key);
    if (!key) return;
    const show = ({ text, values, status }) => {
      const events = values.filter((value) => typeof value !== "string");
      element("live").replaceChildren(renderMessage({ role: "assistant", text, events, status }));
    };
    unfollow = client.followStream({ type: "Reply", key }, show, { onError: showError });
  }

  function showEntries(entries) {
    element("messages").append(...entries.map(({ value }) => renderMessage(value)));
    const last = entries.at(-1)?.value;
    if (last) followReply(last.role === "user" ? last.reply : undefined);
  }

  client.followLog(conversation, showEntries, { last: 100, onError: showError });
  element("ask").onsubmit = (event) => {
    event.preventDefault();
    showError();
    const text = new FormData(event.target).get("text");
    client.call(conversation, "ask", { text }).then(() => event.target.reset(), showError);
  };
  element("stop").onclick = () => client.call(conversation, "stop").catch(showError);
  element("chat").hidden = false;
}

function showApprovals(client) {
  function renderRequest(row, request) {
    const button = (label, approved) => {
      const onclick = () => client.workflow("Answer", row.reply).signal("approval", { id: request.id, approved }).catch(showError);
      return Object.assign(create("button", label), { onclick });
    };
    return create("li", `${row.key}: ${describeCall(request)}`, button("Approve", true), button("Deny", false));
  }

  const show = ({ rows }) => element("waiting").replaceChildren(...rows.flatMap((row) => row.pending.map((one) => renderRequest(row, one))));
  client.watch("Conversation", "waiting", {}, show, { onError: showError });
  element("approvals").hidden = false;
}

async function signIn(user) {
  const token = async () => (await fetchJson(`token?${user}`, { method: "POST" })).token;
  const client = connect({ server: (await fetchJson("config.json")).node, token });
  if (user.has("approver")) showApprovals(client);
  else showChat(client, user.get("name"));
}

// The form puts the user into the page's address, which survives a reload.
const user = new URLSearchParams(location.search);
if (user.has("name")) signIn(user).catch(showError);
else element("sign-in").hidden = false;
