package io.callboard.sdk;

import io.callboard.sdk.internal.WorkflowExecution;

/** A workflow with its function. Create it with {@link WorkflowType#define}. */
public record WorkflowDefinition<I, O>(WorkflowType<I, O> type, Body<I, O> function) {
  /** A workflow function. Everything outside its steps runs again in each replay. */
  @FunctionalInterface
  public interface Body<I, O> {
    O run(Workflow<I> wf, I input) throws Exception;
  }

  void execute(WorkflowExecution execution) {
    execution.run(type, input -> () -> function.run(new Workflow<>(execution, type.input(), "", false), input));
  }
}
