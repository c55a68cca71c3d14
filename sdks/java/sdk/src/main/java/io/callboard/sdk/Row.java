package io.callboard.sdk;

import java.util.Map;

/**
 * A row of {@code SELECT *}.
 *
 * @param key the actor's key
 * @param state the state as it is stored, before any migration; null if the actor has none
 * @param tags the actor's tags
 * @param stateVersion the version of the stored state; 0 if it has none
 * @param <S> the type of the state
 */
public record Row<S>(String key, S state, Map<String, String> tags, int stateVersion) {}
