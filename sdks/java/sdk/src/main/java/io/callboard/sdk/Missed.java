package io.callboard.sdk;

/**
 * A notice that the subscriber missed messages, because it was too slow or was disconnected for too long.
 *
 * @param messages the number of missed messages; 0 if unknown
 */
public record Missed(long messages) implements ChannelItem {}
