/** The errors of the browser client. They have the main fields of the Node.js client's errors. */

/** The fields of an error, as the node sends them. */
export type ErrorFields = Pick<CallboardError, "code" | "reason" | "message"> & Partial<CallboardError>;

/** A failed call or subscription. */
export class CallboardError extends Error {
  override readonly name: string = "CallboardError";
  /** The gRPC status code. */
  readonly code: number;
  /** A stable identifier such as `PERMISSION_DENIED`, or the reason that the action gave. */
  readonly reason: string;
  /** Whether a retry may help. `same-id` means that the retry needs `requestId` as its idempotency key. */
  readonly retry: "never" | "safe" | "same-id";
  /** How long to wait before a retry. */
  readonly retryAfterMs: number;
  /** True if the action itself failed. */
  readonly fromActor: boolean;
  /** Facts about the error, such as the limit that was exceeded. */
  readonly metadata: Readonly<Record<string, string>>;
  /** The details that the action attached, in ProtoJSON. */
  readonly details: readonly unknown[];
  /** The idempotency key of the failed call. */
  readonly requestId: string | undefined;
  /** True if an attempt has no known result, so the action may have been applied in spite of this error. */
  readonly mayHaveRun: boolean;

  constructor(fields: ErrorFields) {
    super(fields.message, fields.cause === undefined ? undefined : { cause: fields.cause });
    this.code = fields.code;
    this.reason = fields.reason;
    this.retry = fields.retry ?? "never";
    this.retryAfterMs = fields.retryAfterMs ?? 0;
    this.fromActor = fields.fromActor ?? false;
    this.metadata = fields.metadata ?? {};
    this.details = fields.details ?? [];
    this.requestId = fields.requestId;
    this.mayHaveRun = fields.mayHaveRun ?? false;
  }
}

const CODES = {
  CANCELLED: 1,
  INVALID_ARGUMENT: 3,
  PAYLOAD_TOO_LARGE: 3,
  DEADLINE_EXCEEDED: 4,
  TOO_MANY_CALLS: 8,
  STREAM_INTERRUPTED: 10,
  CONNECTION_LOST: 14,
};

/** Describes an error that the client itself detects. */
export function localError(reason: keyof typeof CODES, message: string, retry: CallboardError["retry"] = "never"): ErrorFields {
  return { code: CODES[reason], reason, message, retry };
}

/** Calls a user's callback. An exception is reported as uncaught, and does not disturb other subscriptions. */
export function notify(callback: () => void): void {
  try {
    callback();
  } catch (error) {
    setTimeout(() => {
      throw error;
    });
  }
}
