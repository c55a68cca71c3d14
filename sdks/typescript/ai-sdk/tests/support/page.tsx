/** Shows the README's page for the server, the token and the chat in the URL. */
import { CallboardChatTransport } from "@callboard/ai-sdk/transport";
import { connect } from "@callboard/sdk/browser";
import { StrictMode } from "react";
import { createRoot } from "react-dom/client";

import { loadChat } from "../../samples/page.js";

const { server = "", token, chat = "", user } = Object.fromEntries(new URLSearchParams(location.search));
const client = connect({ server, token });
Object.assign(globalThis, { client, transport: new CallboardChatTransport(client, "Chat") });
createRoot(document.querySelector("main") as HTMLElement).render(<StrictMode>{await loadChat(client, chat, user === "boss")}</StrictMode>);
