package io.callboard.sdk;

/**
 * One attempt of a workflow's step.
 *
 * @param attempt the attempt's number, starting at 1
 * @param idempotencyKey a key that is the same for all attempts; pass it to the services that the step calls
 * @param cancellation cancelled when the attempt must stop; its thread is then interrupted too
 */
public record StepContext(int attempt, String idempotencyKey, CancellationToken cancellation) {}
