package io.callboard.sdk.testkit;

import io.callboard.sdk.CallException;

/**
 * A one-way call, channel message or timer whose turn failed.
 *
 * @param effect the call
 * @param error the error of the turn
 */
public record Undelivered(Effect effect, CallException error) {}
