package io.callboard.sdk.internal;

import io.callboard.host.v1.ForeignWait;
import io.callboard.host.v1.WorkflowNotice;
import io.callboard.type.v1.CallError;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Future;
import java.util.function.Consumer;

/** Reports the code of an execution that a replay may not repeat. The scheduler's lock guards it. */
final class ReplayNotices {
  private static final String FIELD_IGNORED = "FIELD_IGNORED";
  /** The reasons of the warnings that a replay may not find again, because it runs no steps. */
  private static final Set<String> ATTEMPT_WARNINGS = Set.of("ARGUMENTS_CHANGED", "FIELD_NOT_STORED");

  /** The warnings that the updates of attempts repeat. Reading them needs no lock. */
  final List<WorkflowNotice> repeated = new CopyOnWriteArrayList<>();
  private final Consumer<WorkflowNotice> sender;
  private final Set<String> warned = new HashSet<>();
  /** The futures that have a native timeout, with the call that has set it. */
  private final Map<Future<?>, NativeWait> timeouts = new LinkedHashMap<>();

  ReplayNotices(Consumer<WorkflowNotice> sender) {
    this.sender = sender;
  }

  void nativeConcurrency(String finding) {
    send("NATIVE_CONCURRENCY", finding + ", so a replay may run it in another order; use wf.async, wf.all and wf.first", false);
  }

  void foreignWait(Object construct, boolean blocks) {
    String remedy = "use wf.sleep, wf.race or the operation's timeout, or move the wait into a step";
    send("FOREIGN_WAIT", construct + " depends on an event that a replay cannot repeat; " + remedy, blocks);
  }

  void nativeValue(NativeValues.Finding value) {
    String finding = value.place() + " uses " + value.call() + " outside a step, so a replay gets another value; ";
    String remedy = value.isClock() ? "use wf.now, or System.nanoTime for a metric" : "generate the value in a step";
    send(value.isClock() ? "NATIVE_CLOCK" : "NATIVE_RANDOM", finding + remedy, false);
  }

  void unreadSignal(String wait) {
    String finding = "\"" + wait + "\" has received a signal in a branch that lost a race, and the function has not read that branch's result";
    send("OVERLAPPING_WAITS", finding + "; cancel the losers, wait for them again, or use wf.race", false);
  }

  void outerHandle(String operation, String scope) {
    String finding = "the operation \"" + operation + "\" continues although its branch \"" + scope + "\" has lost a race";
    send("OUTER_HANDLE", finding + "; use the handle that the branch receives", false);
  }

  void refusedCleanUp(String operation) {
    String finding = "the operation \"" + operation + "\" has not run, because its branch was cancelled. ";
    String remedy = "If it is a clean-up, request it with wf.shielded(). Otherwise, do not catch the error of a stopped operation";
    send("STEP_NOT_AWAITED", finding + remedy, false);
  }

  void argumentChanged(String step) {
    String finding = "a part of the argument of the step \"" + step + "\" cannot be copied, and has changed during the step";
    send("ARGUMENTS_CHANGED", finding + ", which a replay does not run; return the new value from the step", false);
  }

  void capturedChanged(String step) {
    String finding = "an object that the step \"" + step + "\" captures has changed during the step, which a replay does not run";
    send("ARGUMENTS_CHANGED", finding + "; return what the step changes, and pass what the function changes as an argument", false);
  }

  void capturedStale(String step) {
    String finding = "an object that the step \"" + step + "\" captures has changed since the function requested the step or its branch";
    send("ARGUMENTS_CHANGED", finding + "; give the step a copy", false);
  }

  void checkpointNotStored(String step) {
    String finding = "the checkpoint of the step \"" + step + "\" cannot be read back unchanged, so the next attempt would get another value";
    send("FIELD_NOT_STORED", finding + "; use a record with plain collections", false);
  }

  void errorNotRestored(String parts) {
    String finding = "a stored exception differs from the original in " + parts + ", because the journal holds only small JSON values and no credentials";
    send("ERROR_NOT_RESTORED", finding + "; inspect the exception inside the step, give such fields concrete types, or make them transient", false);
  }

  void errorRenamed(String parts) {
    String finding = "a stored exception has " + parts + ", which the code no longer has, so its handler may take another path";
    send("ERROR_NOT_RESTORED", finding + "; if you have renamed or moved it, keep the old one and handle it too", false);
  }

  /** The node passes a notice about the function's result on to the run's parents. */
  void collectionNotStored(String subject, String property, boolean isRunResult) {
    String finding = "a collection in " + subject + " has lost its " + property;
    send(isRunResult ? "RESULT_NOT_STORED" : "FIELD_NOT_STORED", finding + "; rebuild it in the constructor of the class that contains it, or use a plain collection", false);
  }

  void fieldExcluded(String subject, String field, boolean isRunResult) {
    String finding = subject + " has lost the field " + field + ", which an annotation excludes from JSON";
    send(isRunResult ? "RESULT_NOT_STORED" : "FIELD_NOT_STORED", finding + "; use a type that includes the field, or make it transient", false);
  }

  void numberConverted(String subject, Number was, Number is, boolean isRunResult) {
    String finding = "a " + was.getClass().getSimpleName() + " in " + subject + " is read back with the class " + is.getClass().getSimpleName();
    send(isRunResult ? "RESULT_NOT_STORED" : "FIELD_NOT_STORED", finding + "; declare its class instead of Object or Number", false);
  }

  /** Omits the exception, which may quote the result, because callers can read notices. */
  void resultNotRestored(String step) {
    String finding = "the stored result of the step \"" + step + "\" does not fit its type (see the host's log)";
    send("VALUE_NOT_RESTORED", finding + "; deploy code that can read it", true);
  }

  void valueNotRestored(String subject, String name) {
    String finding = subject + " \"" + name + "\" does not fit its type";
    send("VALUE_NOT_RESTORED", finding + "; if a deploy has changed that type, the run may have taken another path", false);
  }

  void fieldNotRestored(String subject, String field) {
    send("FIELD_NOT_RESTORED", describeRenamed(subject, field), false);
  }

  /** Senders often add fields, so the node warns only if the first execution did not send the same message. */
  void fieldIgnored(String subject, String field) {
    send(FIELD_IGNORED, describeRenamed(subject, field), false);
  }

  /** Like an ignored field, this becomes a warning only if the first execution has not reported it. */
  void resultAbsent(String type) {
    String finding = "a step that returns " + type + " has no stored result, so the function has received null";
    send(FIELD_IGNORED, finding + "; if a deploy has given the step its result, guard that change with patched", false);
  }

  private static String describeRenamed(String subject, String field) {
    String finding = subject + " has the field \"" + field + "\", which its type no longer reads";
    return finding + "; if you have renamed or removed the field, read the old name too, for example with @JsonAlias";
  }

  void unstableDefault(String subject, String field) {
    String finding = subject + " lacks the field \"" + field + "\", whose default has another value in each replay";
    send("UNSTABLE_DEFAULT", finding + "; let the caller send the field, or generate the value in a step", false);
  }

  /** Omits the exception's message, because callers can read warnings. */
  void unreadException(Throwable thrown) {
    String place = NativeWait.placeOf(thrown);
    String finding = "a branch has thrown " + thrown.getClass().getName() + (place == null ? "" : " at " + place) + ", which the function has not read";
    send("UNREAD_EXCEPTION", finding + "; see the host's log, and join the branch or handle the exception inside it", false);
  }

  void unreadFailure(CallError error) {
    String operation = error.getMetadataOrDefault("operation", "");
    String subject = operation.isEmpty() ? "a branch" : "the operation \"" + operation + "\"";
    String finding = subject + " has failed with " + (error.getReason().isEmpty() ? "an error" : error.getReason()) + ", which the function has not read";
    send("UNREAD_EXCEPTION", finding + "; join the branch, pass it to wf.all, or handle the exception inside it", false);
  }

  void addTimeout(Future<?> future, NativeWait call) {
    timeouts.keySet().removeIf(Future::isDone);
    timeouts.put(future, call);
    foreignWait(call, false);
  }

  Optional<ForeignWait> pendingTimeout() {
    timeouts.keySet().removeIf(Future::isDone);
    return timeouts.values().stream().findFirst().map(call -> ForeignWait.newBuilder().setDescription(call.toString()).build());
  }

  private void send(String reason, String message, boolean blocks) {
    if (warned.add(reason.equals(FIELD_IGNORED) ? message : reason) || blocks) {
      WorkflowNotice notice = WorkflowNotice.newBuilder().setReason(reason).setMessage(message).setBlocks(blocks).build();
      if (ATTEMPT_WARNINGS.contains(reason)) {
        repeated.add(notice);
      }
      sender.accept(notice);
    }
  }
}
