package io.callboard.sdk.internal;

import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;

/**
 * Compares the objects that running steps have captured, over each period in which all branches wait. A change in such a period cannot be
 * the function's own. All methods need the scheduler's lock.
 */
final class QuietWatches {
  /** Each outcome reads the objects of the oldest steps twice. The others are compared over their first period. */
  private static final int RENEWED_MAX = 16;

  /** The objects of one attempt. */
  static final class Watch {
    private final Object body;
    private final Consumer<CapturedObjects> compare;
    /** Null while a branch runs. */
    private CapturedObjects recorded;
    private boolean hasBegun;

    Watch(Object body, Consumer<CapturedObjects> compare) {
      this.body = body;
      this.compare = compare;
    }

    private void begin() {
      hasBegun = true;
      if (recorded == null) {
        tolerantly(() -> recorded = new CapturedObjects(body));
      }
    }

    private void end() {
      if (recorded != null) {
        tolerantly(() -> compare.accept(recorded));
        recorded = null;
      }
    }

    private static void tolerantly(Runnable read) {
      try {
        read.run();
      } catch (RuntimeException _) {
        // The step is changing a collection. That must not stop the scheduler.
      }
    }
  }

  private final List<Watch> watches = new ArrayList<>();

  boolean isEmpty() {
    return watches.isEmpty();
  }

  /** Adds an attempt. {@code recorded} has its objects if no branch is running, and is null otherwise. */
  void add(Watch watch, CapturedObjects recorded) {
    watch.recorded = recorded;
    watch.hasBegun = recorded != null;
    watches.add(watch);
  }

  void remove(Watch watch) {
    watches.remove(watch);
    watch.end();
  }

  void onBranchRunning() {
    watches.forEach(Watch::end);
  }

  void onBranchesWaiting() {
    watches.stream().limit(RENEWED_MAX).forEach(Watch::begin);
    watches.stream().filter(it -> !it.hasBegun).forEach(Watch::begin);
  }
}
