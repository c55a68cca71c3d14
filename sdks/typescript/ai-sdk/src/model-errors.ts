/** Decides whether a failed model call deserves another attempt. */
import type { Logger } from "@callboard/sdk";
import { ActorError, Code, stderrLogger } from "@callboard/sdk";
import { AISDKError, APICallError } from "ai";

const MESSAGE_LENGTH_MAX = 2_000;
const RETRY_AFTER_MAX_MS = 600_000;
/** The AI SDK's errors that a broken response causes. Its other errors concern the request or the configuration. */
const TRANSIENT = /^AI_(NoOutputGenerated|EmptyResponseBody|JSONParse|TypeValidation|InvalidResponseData|InvalidStreamPart)Error$/;

/**
 * Logs the error of a provider, and converts it to the error of the step. That error reaches all callers of the run's
 * `result`, so it lacks the provider's message, which can contain an API key.
 */
export function modelError(error: unknown, stream: string, logger: Logger = stderrLogger()): ActorError {
  const { statusCode } = Object(error) as { statusCode?: unknown };
  const message = `The model call failed${typeof statusCode === "number" ? ` with status ${statusCode}` : ""}. The host's log has the provider's error.`;
  // An error object of the AI SDK also has the whole prompt, which a JSON logger would write.
  logger.log("warn", "a model call failed", { stream, ...(statusCode !== undefined && { statusCode }), error: errorTextOf(error) });
  if (!isRetryable(error)) {
    return new ActorError(Code.FAILED_PRECONDITION, "MODEL_REJECTED", message, { cause: error });
  }
  const seconds = APICallError.isInstance(error) ? Number(error.responseHeaders?.["retry-after"]) : 0;
  const tryAgain = seconds > 0 ? Math.min(seconds * 1_000, RETRY_AFTER_MAX_MS) : true;
  return new ActorError(Code.UNAVAILABLE, "MODEL_UNAVAILABLE", message, { cause: error, tryAgain });
}

export function errorTextOf(error: unknown): string {
  const { message } = Object(error) as { message?: unknown };
  return String(message ?? error).slice(0, MESSAGE_LENGTH_MAX);
}

function isRetryable(error: unknown): boolean {
  const { isRetryable: advice, statusCode, name = "" } = Object(error) as { isRetryable?: unknown; statusCode?: unknown; name?: string };
  if (typeof advice === "boolean") {
    // A response that breaks off has a successful status, which the AI SDK does not count as retryable.
    return advice || statusCode === 200;
  }
  return AISDKError.isInstance(error) ? TRANSIENT.test(name) : name !== "GatewayAuthenticationError";
}
