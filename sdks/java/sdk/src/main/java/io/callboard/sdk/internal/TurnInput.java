package io.callboard.sdk.internal;

import io.callboard.host.v1.Turn;
import io.callboard.sdk.ActorId;
import java.time.Instant;
import java.time.InstantSource;
import java.util.Map;
import java.util.concurrent.Executor;
import java.util.function.Supplier;

/**
 * The inputs of one turn, apart from the state.
 *
 * @param self the actor
 * @param turn the turn as the node sent it
 * @param epoch the epoch of the actor's shard
 * @param tags the tags before the turn
 * @param deadline returns the turn's current deadline
 * @param clock the clock that the action sees
 * @param token the turn's cancellation token
 * @param calls sends the turn's calls
 * @param executor runs the action's continuations
 * @param alive sends a heartbeat, which restarts the turn's timeout
 * @param payloadBytesMax the maximum size of a call's argument; 0 for no limit
 * @param replies receives stream messages and reply metadata
 */
public record TurnInput(
    ActorId self,
    Turn turn,
    long epoch,
    Map<String, String> tags,
    Supplier<Instant> deadline,
    InstantSource clock,
    TurnToken token,
    TurnCallSender calls,
    Executor executor,
    Runnable alive,
    int payloadBytesMax,
    TurnReplies replies) {}
