/** In-memory replacements for a payment provider and a mail service. */
import { ActorError, Code } from "@callboard/sdk";

const CARD_LIMIT_CENTS = 100_000;

export class Payments {
  /** The charges by idempotency key. */
  readonly charges = new Map<string, { order: string; cents: number; refunded: boolean }>();

  async charge(order: string, cents: number, idempotencyKey: string): Promise<void> {
    if (cents > CARD_LIMIT_CENTS) {
      throw new ActorError(Code.FAILED_PRECONDITION, "CARD_DECLINED", `${cents} cents exceed the card's limit`);
    }
    if (!this.charges.has(idempotencyKey)) {
      this.charges.set(idempotencyKey, { order, cents, refunded: false });
    }
  }

  async refund(order: string): Promise<void> {
    for (const charge of this.charges.values()) {
      if (charge.order === order) {
        charge.refunded = true;
      }
    }
  }
}

export class Mail {
  readonly sent: string[] = [];

  async send(customer: string, text: string): Promise<void> {
    this.sent.push(`${customer}: ${text}`);
  }
}
