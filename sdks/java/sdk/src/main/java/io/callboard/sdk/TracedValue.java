package io.callboard.sdk;

import io.callboard.type.v1.Payload;

/**
 * An argument, a reply or a state in a trace.
 *
 * @param bytes the size of the value in bytes
 * @param cut whether the value exceeds the trace's size limit; if so, {@code json} and {@code payload} contain no data
 * @param json the value as JSON text, also for a protobuf message; empty if the node cannot decode it
 * @param payload the encoded value, for {@link Codec#decode}
 */
public record TracedValue(long bytes, boolean cut, String json, Payload payload) {}
