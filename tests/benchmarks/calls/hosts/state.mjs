// The counter's initial state, which is about 100 bytes of JSON.
export const initial = () => ({ total: 0, note: "x".repeat(76) });
