package io.callboard.sdk.internal;

import java.util.List;
import java.util.concurrent.Callable;

/** Notices a captured object that the function has changed before the step reads it, such as a buffer that it reuses. */
public final class StaleObjects {
  /** The objects that have changed between the call of {@code async} and the start of the thread's branch. */
  private static final ThreadLocal<List<Object>> BEFORE_BRANCH = ThreadLocal.withInitial(List::of);

  private final List<Object> beforeBranch = BEFORE_BRANCH.get();
  private final CapturedObjects requested;

  /** Records the objects of a step that the running branch requests. */
  StaleObjects(Object body) {
    requested = new CapturedObjects(body);
  }

  /** Returns a branch whose steps also know what has changed before it started. */
  public static <T> Callable<T> watch(Callable<T> branch) {
    CapturedObjects captured = new CapturedObjects(branch);
    return () -> {
      BEFORE_BRANCH.set(captured.stale());
      try {
        return branch.call();
      } finally {
        BEFORE_BRANCH.remove();
      }
    };
  }

  /** Returns true if an attempt that starts now would read a changed object. */
  boolean exist(Object function) {
    return requested.hasOwn(function, beforeBranch) || requested.hasOwn(function, requested.stale());
  }
}
