/** Lossless JSON encoding of values. Not a public API. */
package io.callboard.sdk.internal.json;
