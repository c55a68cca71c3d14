package io.callboard.sdk;

import com.fasterxml.jackson.annotation.JsonInclude;

/**
 * The argument of the one-way calls that the coordinator of a {@link Saga} sends to itself. Such a
 * call either runs the saga's next turn, or is a watchdog call, which checks that an earlier turn
 * was not lost.
 *
 * @param saga the saga's id
 * @param turn the number of the turn to run; 0 for a watchdog call
 * @param watch the number of the turn that the watchdog checks; 0 for a call that runs a turn
 */
@JsonInclude(JsonInclude.Include.NON_DEFAULT)
public record SagaTurn(String saga, int turn, int watch) {}
