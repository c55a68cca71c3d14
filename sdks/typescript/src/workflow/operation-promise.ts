/** The promise of an operation, which notices whether the function reads it. */

export type Executor<T> = (resolve: (value: T) => void, reject: (error: unknown) => void) => void;

export class OperationPromise<T> extends Promise<T> {
  isRead = false;

  static {
    // `await` and `then` both read `constructor`. Any value but `Promise` would make `await` take more microtasks, which
    // would change the order of branches in stored runs.
    Object.defineProperty(this.prototype, "constructor", {
      get(this: OperationPromise<unknown>): PromiseConstructor {
        this.isRead = true;
        return Promise;
      },
    });
  }

  /** Calls the listener when the promise settles. It handles a rejection, but does not count as a read. */
  onSettled(listener: () => void): void {
    const { isRead } = this;
    this.then(listener, listener);
    this.isRead = isRead;
  }
}
