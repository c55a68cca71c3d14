"""Usage: chat.py ask CONVERSATION CUSTOMER TEXT | follow CONVERSATION | waiting | top
       chat.py approve CONVERSATION ID | decline CONVERSATION ID"""

from __future__ import annotations

import sys
from contextlib import suppress

from agent import Conversation, Decision, Prompt, Usage
from callboard import BlockingClient, CallError
from model import Message


def main(client: BlockingClient, arguments: list[str]) -> None:
    match arguments:
        case ["ask", key, customer, text]:
            words = client.client.ref("Conversation", key).stream("ask", Prompt(customer, text))
            for word in client.each(words):
                print(word, end="", flush=True)
            print()
        case ["follow", key]:
            for entry in client.follow_log(Conversation, key, entry=Message):
                print(f"{entry.value.role}: {entry.value.text}", flush=True)
        case ["waiting"]:
            for row in client.query_all(Conversation, "waiting"):
                order = row["pending"]["call"]["order"]
                print(row["key"], row["pending"]["id"], f"{row['customer']}: refund order {order}")
        case ["approve" | "decline" as verb, key, call_id]:
            client.call("Conversation", key, "decide", Decision(call_id, verb == "approve"))
        case ["top"]:
            for row in client.query_all(Usage, "top"):
                print(row["customer"], row["tokens"])
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    try:
        with BlockingClient() as connection, suppress(KeyboardInterrupt):
            main(connection, sys.argv[1:])
    except CallError as error:
        sys.exit(str(error))
