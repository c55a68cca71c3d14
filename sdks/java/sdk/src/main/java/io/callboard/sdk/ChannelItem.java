package io.callboard.sdk;

/** An item of a {@link Subscription}: a message, or a notice that messages were missed. */
public sealed interface ChannelItem permits ChannelMessage, Missed {}
