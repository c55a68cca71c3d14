package io.callboard.sdk;

import java.util.List;

/**
 * The statistics of an actor type.
 *
 * @param type the name of the actor type
 * @param active the number of actors in memory
 * @param busy the number of actors that have waiting or running calls
 * @param stuck the number of busy actors that have not completed a call for five seconds
 * @param mailboxCalls the number of calls that are running or waiting in mailboxes
 * @param storedCalls the number of accepted calls that wait in the store until memory is available
 * @param sessions the number of host sessions that registered the type
 * @param actions the statistics of each action that has run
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
