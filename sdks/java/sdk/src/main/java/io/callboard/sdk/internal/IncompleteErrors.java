package io.callboard.sdk.internal;

import io.callboard.sdk.CallException;
import java.util.ArrayList;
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

  /** The classes and fields that one operation's error or its causes lack. */
  static final class Losses {
    /** The parts that the journal cannot hold. */
    final List<String> missing = new ArrayList<>();
    /** The parts that the code no longer has. */
    final List<String> renamed = new ArrayList<>();
    /** Whether the original exception was the operation's error, and not its cause. */
    boolean wasCatchable;
  }

  private final Set<String> missing = new ConcurrentSkipListSet<>();
  private final Set<String> renamed = new ConcurrentSkipListSet<>();

  IncompleteErrors() {}

  /** Records a call of {@code getCause}. It takes no lock of an execution, because loggers make that call with their own lock. */
  public static void onCauseRead(CallException error) {
    // The method hashCode of another class is user code.
    Runnable record = ErrorClasses.isSdkClass(error.getClass()) ? UNREAD_CAUSES.remove(error) : null;
    if (record != null) {
      record.run();
    }
  }

  void add(CallException error, Losses losses) {
    Runnable record = () -> {
      missing.addAll(losses.missing);
      renamed.addAll(losses.renamed);
    };
    if (!ErrorClasses.isSdkClass(error.getClass()) || losses.wasCatchable && !losses.renamed.isEmpty()) {
      record.run();
    } else if (!losses.missing.isEmpty() || !losses.renamed.isEmpty()) {
      UNREAD_CAUSES.put(error, record);
    }
  }

  /** Needs the scheduler's lock. */
  void report(ReplayNotices notices) {
    if (!renamed.isEmpty()) {
      notices.errorRenamed(String.join(", ", renamed));
    } else if (!missing.isEmpty()) {
      notices.errorNotRestored(String.join(", ", missing));
    }
  }
}
