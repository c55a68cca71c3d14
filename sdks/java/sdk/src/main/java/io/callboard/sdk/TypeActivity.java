package io.callboard.sdk;

import java.util.List;

/**
 * What the actors of a type do.
 *
 * @param type its name
 * @param active actors in memory
 * @param busy those that hold calls
 * @param stuck those that hold calls and have ended none for five seconds
 * @param mailboxCalls calls that wait in mailboxes or run
 * @param storedCalls accepted calls that wait in the store for room in memory
 * @param sessions host sessions that offer the type
 * @param actions those that have had a turn
 */
public record TypeActivity(
    String type,
    long active,
    long busy,
    long stuck,
    long mailboxCalls,
    long storedCalls,
    int sessions,
    List<ActionActivity> actions) {}
