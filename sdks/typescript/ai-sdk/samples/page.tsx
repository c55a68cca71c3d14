import { useChat } from "@ai-sdk/react";
import { CallboardChatTransport } from "@callboard/ai-sdk/transport";
import type { Client } from "@callboard/sdk/browser";
import { isToolUIPart, type UIMessage } from "ai";
import { useState } from "react";

export async function loadChat(client: Client, id: string, isManager: boolean) {
  const transport = new CallboardChatTransport(client, "Chat");
  return <Chat id={id} isManager={isManager} transport={transport} messages={await transport.loadMessages(id)} />;
}

function Chat(props: { id: string; isManager: boolean; transport: CallboardChatTransport; messages: UIMessage[] }) {
  const { id, isManager, transport } = props;
  const { messages, sendMessage, status, error } = useChat({ id, transport, messages: props.messages, resume: true });
  const [refusal, setRefusal] = useState<Error>();
  const show = (message: UIMessage) =>
    message.parts.map((part, index) => {
      if (isToolUIPart(part) && part.state === "approval-requested") {
        const approve = () => transport.respondToApproval(message.id, { id: part.approval.id, approved: true }).catch(setRefusal);
        return isManager ? (
          <div key={index}>
            <button type="button" onClick={approve}>Approve {JSON.stringify(part.input)}</button>
            <span role="alert">{refusal?.message}</span>
          </div>
        ) : (
          <div key={index}>Waiting for a manager</div>
        );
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
