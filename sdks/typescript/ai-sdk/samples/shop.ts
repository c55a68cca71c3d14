/** Stands for an outside service. It prints each request. */
export const shop = {
  find(order: string): { cents: number } {
    console.log(`find ${order}`);
    return { cents: 500 };
  },
  refund(order: string, idempotencyKey: string): string {
    console.log(`refund ${order} ${idempotencyKey}`);
    return "refunded";
  },
};
