package io.callboard.sdk.internal;

import io.callboard.sdk.Workflow;
import java.util.List;

/**
 * The call of the JDK or the SDK in which a thread of a workflow function is.
 *
 * @param method such as {@code Thread.sleep}
 * @param place the file and line of the application's call, or null if the thread runs no application code
 * @param timed whether the wait has a timeout
 */
record NativeWait(String method, String place, boolean timed) {
  private static final List<String> LIBRARIES = List.of("java.", "jdk.", "sun.", "io.callboard.sdk.internal.");
  private static final String WORKFLOW = Workflow.class.getName();
  private static final String WORKFLOW_MEMBER = WORKFLOW + "$";

  static NativeWait of(Thread thread) {
    boolean timed = thread.getState() == Thread.State.TIMED_WAITING;
    String method = thread.getState() == Thread.State.BLOCKED ? "synchronized" : "a long computation";
    return of(thread.getStackTrace(), method, timed);
  }

  /** Returns the application's file and line in the stack trace of an exception, or null. */
  static String placeOf(Throwable thrown) {
    return of(thrown.getStackTrace(), "", false).place();
  }

  static boolean isApplication(String type) {
    return LIBRARIES.stream().noneMatch(type::startsWith) && !type.equals(WORKFLOW) && !type.startsWith(WORKFLOW_MEMBER);
  }

  private static NativeWait of(StackTraceElement[] frames, String fallback, boolean timed) {
    String method = fallback;
    for (StackTraceElement frame : frames) {
      String type = frame.getClassName();
      if (isApplication(type)) {
        return new NativeWait(method, frame.getFileName() + ":" + frame.getLineNumber(), timed);
      }
      method = type.substring(type.lastIndexOf('.') + 1).replace("BranchFuture", "CompletableFuture") + "." + frame.getMethodName();
    }
    return new NativeWait(method, null, timed);
  }

  boolean isSleep() {
    return timed && method.endsWith(".sleep");
  }

  boolean isOnFuture() {
    return method.contains("Future") || method.startsWith("ForkJoinTask");
  }

  @Override
  public String toString() {
    return method + (timed && !isSleep() ? " with a timeout" : "") + " at " + place;
  }
}
