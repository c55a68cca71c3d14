/** Represents an external service. */
export const crm = {
  emails: new Set<string>(),
  async create(email: string): Promise<string> {
    this.emails.add(email);
    return `account-${email}`;
  },
  async delete(email: string): Promise<void> {
    this.emails.delete(email);
  },
};
