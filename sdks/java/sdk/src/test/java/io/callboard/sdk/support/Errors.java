package io.callboard.sdk.support;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.sdk.CallException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import org.junit.jupiter.api.function.Executable;

/** Assertions about failed calls. */
public final class Errors {
  private Errors() {}

  /** Asserts that a call fails with this reason, and that its message contains all the parts. */
  public static void assertFails(String reason, Executable call, String... messageParts) {
    CallException error = assertThrows(CallException.class, call);
    assertEquals(reason, error.reason(), error.getMessage());
    for (String part : messageParts) {
      assertTrue(error.getMessage().contains(part), error.getMessage());
    }
  }

  /** Waits for a call that must fail, and returns its error. */
  public static CallException failure(CompletableFuture<?> reply) {
    return assertInstanceOf(CallException.class, assertThrows(CompletionException.class, reply::join).getCause());
  }
}
