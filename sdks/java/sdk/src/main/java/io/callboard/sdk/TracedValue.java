package io.callboard.sdk;

import io.callboard.type.v1.Payload;

/**
 * An argument, a reply or a state in a trace.
 *
 * @param bytes its size
 * @param cut whether it is larger than the trace allows; then it has neither JSON nor data
 * @param json the value as JSON text, that of a protobuf message too; empty if the node cannot read it
 * @param payload the value as it travelled, for {@link Codec#decode}
 */
public record TracedValue(long bytes, boolean cut, String json, Payload payload) {}
