import { ActorError, Code, defineWorkflow, jsonValue, to } from "@callboard/sdk";

import { crm } from "./crm.js";
import { wallet } from "./wallet.js";

export const onboard = defineWorkflow({
  name: "Onboard",
  signals: { approved: jsonValue<void>() },
  async run(wf, user: { email: string }) {
    const account = await wf.step("create", () => crm.create(user.email), { undo: () => crm.delete(user.email) });
    await wf.call("credit", to(wallet, account).deposit({ cents: 10 }));
    if (!(await wf.signal("approved", { timeout: "7d" }))) {
      throw new ActorError(Code.ABORTED, "NOT_APPROVED", "Nobody approved the account");
    }
    await wf.sleep("trial", "30d");
    return account;
  },
});
