package io.callboard.sdk;

import com.google.protobuf.Message;
import java.util.Objects;

/**
 * An action of an actor type: its name, and the codecs of its argument and reply.
 *
 * @param name the action name, exactly as callers in any language specify it
 * @param input the codec for arguments
 * @param output the codec for replies
 * @param <I> the type of arguments
 * @param <O> the type of replies
 */
public record Action<I, O>(String name, Codec<I> input, Codec<O> output) {
  /** Checks that nothing is null. */
  public Action {
    Objects.requireNonNull(name, "name");
    Objects.requireNonNull(input, "input");
    Objects.requireNonNull(output, "output");
  }

  /**
   * Creates an action whose argument and reply are protobuf messages.
   *
   * @param name the rpc's name as written in the proto
   * @param input the default instance of the request message
   * @param output the default instance of the reply message
   * @param <I> the type of the request message
   * @param <O> the type of the reply message
   * @return the action
   */
  public static <I extends Message, O extends Message> Action<I, O> protobuf(String name, I input, O output) {
    return new Action<>(name, Codecs.protobuf(input), Codecs.protobuf(output));
  }

  /**
   * Creates an action whose argument and reply are JSON values.
   *
   * @param name the action's name
   * @param input the type of the argument; {@code Void.class} if the action takes none
   * @param output the type of the reply; {@code Void.class} if the action returns none
   * @param <I> the type of arguments
   * @param <O> the type of replies
   * @return the action
   */
  public static <I, O> Action<I, O> json(String name, Class<I> input, Class<O> output) {
    return new Action<>(name, Codecs.json(input), Codecs.json(output));
  }
}
