package io.callboard.sdk.internal;

import com.google.protobuf.Message;
import io.callboard.sdk.ActorSettings.StateVersion;
import io.callboard.sdk.Codec;
import io.callboard.sdk.internal.json.InvalidValueException;
import io.callboard.sdk.internal.json.JsonCodec;
import io.callboard.sdk.internal.json.MediaType;
import io.callboard.type.v1.Payload;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.TreeSet;

/**
 * Holds an actor's state between consecutive turns, both as encoded bytes and as a cached decoded
 * value. It is not thread-safe, so only one turn may use it at a time.
 *
 * @param <S> the type of the state
 */
public final class StateCell<S> {
  private final Codec<S> codec;
  private final StateVersion version;
  private Payload bytes;
  /**
   * The migrated state that the codec decodes. Its content type has no version parameter. The value is computed lazily.
   */
  private Payload currentBytes;
  /**
   * The stored state, decoded and then encoded again. A turn's new state is compared with these
   * bytes to detect a change. Computed lazily.
   */
  private Payload baseline;
  private S value;
  private boolean decoded;
  /** True if fields were added from the initial state. They must be stored, because it may differ the next time. */
  private boolean hasUnsavedFields;

  /** A turn's new state, which was encoded and verified to be decodable. */
  private record NewState<S>(Payload currentBytes, Payload baseline, S value) {}

  private NewState<S> newState;

  /**
   * Creates a cell from stored bytes.
   *
   * @param codec the codec for the state
   * @param version the current schema version
   * @param bytes the stored state; an empty content type means that there is none
   */
  public StateCell(Codec<S> codec, StateVersion version, Payload bytes) {
    this.codec = codec;
    this.version = version;
    this.bytes = bytes;
  }

  /**
   * Returns the encoded state.
   *
   * @return the state; an empty content type means that there is none
   */
  public Payload bytes() {
    return bytes;
  }

  boolean exists() {
    return !bytes.getContentType().isEmpty();
  }

  /**
   * Decodes the state if it exists and is not decoded yet. Migrations and codecs are user code and may throw any
   * exception.
   */
  void load() throws Exception {
    if (!decoded && exists()) {
      if (currentBytes == null) {
        Payload migrated = currentBytes();
        currentBytes = codec instanceof JsonCodec<S> json ? json.fill(migrated) : migrated;
        hasUnsavedFields = currentBytes != migrated;
      }
      value = codec.decode(currentBytes);
      decoded = true;
    }
  }

  private Payload currentBytes() throws Exception {
    int stored = MediaType.version(bytes.getContentType());
    if (stored > version.number()) {
      throw new IllegalArgumentException(
          "it has version " + stored + ", but this host supports only versions up to " + version.number());
    }
    Payload bare = bytes.toBuilder().setContentType(MediaType.bare(bytes.getContentType())).build();
    if (stored == version.number()) {
      return bare;
    }
    Payload migrated = version.migration() == null ? bare : version.migration().migrate(bare, stored);
    // Check the migration's result too. The migration may have returned the old bytes unchanged. It
    // may also have parsed them with the current class, which keeps mismatched values as unknown
    // fields.
    requireCompatible(migrated, "it has version " + stored);
    return migrated;
  }

  private Optional<ProtoCompatibility> compatibility(Payload state) {
    return codec instanceof ProtobufCodec<?> messages ? messages.compatibility(state) : Optional.empty();
  }

  private void requireCompatible(Payload state, String what) {
    Optional<String> problem = compatibility(state).flatMap(ProtoCompatibility::problem);
    if (problem.isPresent()) {
      throw new IllegalArgumentException(
          what + ", and the current " + codec.typeName() + " would misread it: " + problem.get()
              + "; raise the state version and add a migration with Migration.fromBytes."
              + " In the migration, parse the bytes with the old message class and return the new"
              + " message");
    }
  }

  /** Returns the decoded state. Requires a prior {@link #load}. */
  S value() {
    return value;
  }

  /**
   * Throws if the state contains data that this version of the code would misread or ignore. Normal turns skip this
   * check and keep unknown fields, because a newer host may have added them. Requires a prior {@link #load}.
   */
  void check() {
    if (!exists()) {
      return;
    }
    requireCompatible(currentBytes, "it was written with another schema");
    Set<String> names = new TreeSet<>(compatibility(currentBytes).map(ProtoCompatibility::unknown).orElse(List.of()));
    if (codec instanceof JsonCodec<S> json && !json.isNothing()) {
      names.addAll(json.unknown(currentBytes));
    }
    if (!names.isEmpty()) {
      throw new IllegalArgumentException(
          "it has fields that this code does not read: " + String.join(", ", names)
              + "; for a renamed field, raise the state version and write a migration; for a removed field, "
              + (codec instanceof JsonCodec<S> ? "drop it in a migration" : "reserve its number"));
    }
  }

  /** Records the baseline for change detection. Must be called before an action can modify the value in place. */
  void recordBaseline() {
    if (exists() && codec.mutable()) {
      baseline();
    }
  }

  /** Encodes a state without checking that it can be decoded again. */
  static <S> Payload write(Codec<S> codec, S state) {
    return codec instanceof JsonCodec<S> json ? json.write(state) : codec.encode(state);
  }

  /**
   * Encodes a turn's new state. Returns the bytes if the state changed, and null otherwise.
   *
   * @throws IllegalArgumentException if the codec could not decode the bytes again
   */
  Payload changed(S next) {
    newState = null;
    if (next == null) {
      if (exists()) {
        throw new IllegalArgumentException("the state cannot be set back to null;"
            + " call context.delete() to delete the actor");
      }
      return null;
    }
    boolean isSaved = exists() && !hasUnsavedFields;
    if (isSaved && !codec.mutable() && next.equals(value)) {
      return null;
    }
    Payload written;
    try {
      written = write(codec, next);
    } catch (InvalidValueException refusal) {
      throw refusal.named("state");
    }
    if (isSaved && (written.equals(currentBytes) || written.equals(baseline()))) {
      return null;
    }
    Payload full = exists() ? withUnknownFields(next, written) : written;
    if (isSaved && full.equals(currentBytes)) {
      return null;
    }
    S back = readBack(next, codec instanceof JsonCodec<S> ? written : full);
    newState = new NewState<>(full, written, back);
    return full.toBuilder()
        .setContentType(MediaType.versioned(full.getContentType(), version.number()))
        .build();
  }

  /** Returns the value that the next turn will decode. */
  private S readBack(S next, Payload written) {
    try {
      return codec instanceof JsonCodec<S> json ? json.readBack(next, written) : codec.decode(written);
    } catch (InvalidValueException refusal) {
      throw refusal.named("state");
    } catch (RuntimeException e) {
      throw new IllegalArgumentException("the state could not be decoded after encoding: " + e.getMessage(), e);
    }
  }

  /**
   * Returns the stored state, decoded and then encoded again. A turn's new state is compared with
   * these bytes to detect a change.
   */
  private Payload baseline() {
    if (baseline == null) {
      try {
        baseline = write(codec, value);
      } catch (IllegalArgumentException e) {
        // An earlier version stored a value that this codec can decode but refuses to encode. Use
        // the stored bytes as the baseline instead of failing, because the turn may fix the value.
        baseline = currentBytes;
      }
    }
    return baseline;
  }

  /** Returns the new state merged with the stored fields that this version does not know. */
  @SuppressWarnings("unchecked") // A protobuf codec's states are messages of its own type.
  private Payload withUnknownFields(S next, Payload written) {
    if (codec instanceof JsonCodec<S> json) {
      return baseline().equals(currentBytes) ? written : json.mergeUnknownFields(currentBytes, baseline, written);
    }
    if (codec instanceof ProtobufCodec<?>) {
      Message merged = ProtobufCodec.mergeUnknownFields((Message) value, (Message) next);
      return merged == next ? written : codec.encode((S) merged);
    }
    return written;
  }

  /** Adopts a turn's new state. Requires a prior {@link #changed}. */
  void commit(S next, Payload encoded) {
    if (encoded != null) {
      bytes = encoded;
      hasUnsavedFields = false;
      currentBytes = newState.currentBytes();
      baseline = newState.baseline();
      value = newState.value();
      decoded = true;
      newState = null;
    } else if (exists()) {
      value = next;
      decoded = true;
    }
  }

  /** Discards the decoded value, which a failed turn may have modified in place. */
  void discard() {
    if (codec.mutable()) {
      value = null;
      decoded = false;
    }
  }
}
