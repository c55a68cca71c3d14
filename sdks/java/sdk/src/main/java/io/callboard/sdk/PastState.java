package io.callboard.sdk;

import java.time.Instant;
import java.util.Map;

/**
 * The state that an actor had at a revision.
 *
 * @param state the state; null if the actor had none
 * @param revision the revision
 * @param committedAt when the revision was committed
 * @param tags the actor's tags at that revision
 * @param <S> the type of the state
 */
public record PastState<S>(S state, long revision, Instant committedAt, Map<String, String> tags) {}
