/** A fake payment service. A real service can throw exceptions whose messages must not be shown to users. */
export const bank = {
  async openingBalance(_user: string): Promise<number> {
    return 1_000;
  },
};
