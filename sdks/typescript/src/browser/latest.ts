/** Turns a subscription into an async generator. */

/** Yields the newest value whenever the reader is ready. Ends when the signal is aborted. */
export async function* latest<T>(subscribe: (onValue: (value: T) => void, onError: (error: unknown) => void) => () => void, signal?: AbortSignal): AsyncGenerator<T> {
  const unread: (() => T)[] = [];
  let resume = (): void => {};
  const wake = (): void => resume();
  const put = (read: () => T): void => {
    unread[0] = read;
    wake();
  };
  const unsubscribe = subscribe(
    (value) => put(() => value),
    (error) =>
      put(() => {
        throw error;
      }),
  );
  signal?.addEventListener("abort", wake);
  try {
    while (!signal?.aborted) {
      const read = unread.pop();
      if (read === undefined) {
        await new Promise<void>((resolve) => (resume = resolve));
      } else {
        yield read();
      }
    }
  } finally {
    signal?.removeEventListener("abort", wake);
    unsubscribe();
  }
}
