/**
 * The implementation behind the public packages: host sessions, client transports, and turn execution.
 *
 * <p>Classes here are public only because the SDK's packages share them. They are not a public API and may change
 * without notice.
 */
package io.callboard.sdk.internal;
