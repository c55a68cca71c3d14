import { useChat } from "@ai-sdk/react";
import { CallboardChatTransport } from "@callboard/ai-sdk/transport";
import type { Client } from "@callboard/sdk/browser";
import { isToolUIPart, type UIMessage } from "ai";

export async function loadChat(client: Client, id: string) {
  const transport = new CallboardChatTransport(client, "Chat");
  return <Chat id={id} transport={transport} messages={await transport.loadMessages(id)} />;
}

function Chat(props: { id: string; transport: CallboardChatTransport; messages: UIMessage[] }) {
  const { id, transport } = props;
  const { messages, sendMessage, status, error } = useChat({ ...props, resume: true });
  const show = (message: UIMessage) =>
    message.parts.map((part, index) => {
      if (isToolUIPart(part) && part.state === "approval-requested") {
        const approve = () => transport.respondToApproval(message.id, { id: part.approval.id, approved: true });
        return <button type="button" key={index} onClick={approve}>Approve {JSON.stringify(part.input)}</button>;
      }
      return part.type === "text" && <p key={index}>{part.text}</p>;
    });
  return (
    <form action={(data) => void sendMessage({ text: String(data.get("text")) })}>
      {messages.map((message) => <section key={message.id}>{show(message)}</section>)}
      <input name="text" />
      <button type="button" onClick={() => transport.stop(id)}>Stop</button>
      <output>{error?.message ?? status}</output>
    </form>
  );
}
