package io.callboard.sdk.internal;

import io.callboard.sdk.CallException;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.concurrent.ConcurrentSkipListSet;

/** Collects the missing parts of the restored exceptions that an execution has seen. Thread-safe. */
public final class IncompleteErrors {
  /** Most handlers ignore the cause of an operation's error, so its missing parts count only once it is read. */
  private static final Map<CallException, Runnable> UNREAD_CAUSES = Collections.synchronizedMap(new WeakHashMap<>());

  private final Set<String> seen = new ConcurrentSkipListSet<>();

  IncompleteErrors() {}

  /** Records a call of {@code getCause}. It takes no lock of an execution, because loggers make that call with their own lock. */
  public static void onCauseRead(CallException error) {
    // The method hashCode of another class is user code.
    Runnable record = ErrorClasses.isSdkClass(error.getClass()) ? UNREAD_CAUSES.remove(error) : null;
    if (record != null) {
      record.run();
    }
  }

  /** Adds the parts that an operation's error or its causes lack. */
  void add(CallException error, List<String> missing) {
    if (!ErrorClasses.isSdkClass(error.getClass())) {
      seen.addAll(missing);
    } else if (!missing.isEmpty()) {
      UNREAD_CAUSES.put(error, () -> seen.addAll(missing));
    }
  }

  /** Needs the scheduler's lock. */
  void report(ReplayNotices notices) {
    if (!seen.isEmpty()) {
      notices.errorNotRestored(String.join(", ", seen));
    }
  }
}
