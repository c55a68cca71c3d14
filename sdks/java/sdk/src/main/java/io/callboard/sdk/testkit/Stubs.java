package io.callboard.sdk.testkit;

import io.callboard.sdk.Action;
import io.callboard.type.v1.Payload;
import java.util.HashMap;
import java.util.Map;

/** The stubs that a test has registered. */
final class Stubs {
  private interface Answer {
    Payload answer(String key, Payload argument) throws Exception;
  }

  private final Map<String, Answer> answers = new HashMap<>();
  private AssertionError missing;

  <I, O> void put(String type, Action<I, O> action, Stub<I, O> stub) {
    answers.put(
        type + " " + action.name(),
        (key, argument) -> action.output().encode(stub.answer(key, action.input().decode(argument))));
  }

  boolean has(Effect call) {
    return answers.containsKey(call.target().type() + " " + call.action());
  }

  AssertionError needsNode(Effect write) {
    missing = new AssertionError("the actor wrote to " + write.target() + ", but resumable streams need a real node; use TestNode");
    return missing;
  }

  Payload answerQuery(Effect call) throws Exception {
    if (!has(call)) {
      missing =
          new AssertionError(
              "the actor ran query " + call.action() + " of " + call.target().type()
                  + ", but queries need a real node; in the test kit, set the result with stub(...)");
      throw missing;
    }
    return answer(call);
  }

  Payload answer(Effect call) throws Exception {
    Answer answer = answers.get(call.target().type() + " " + call.action());
    if (answer == null) {
      missing =
          new AssertionError(
              "the actor called " + call.target() + " " + call.action() + ", which has no stub: use stub("
                  + call.target().type() + ", " + call.action() + ", ...)");
      throw missing;
    }
    return answer.answer(call.target().key(), call.argument());
  }

  /** Fails the test if a stub was missing, even if the action caught the error. */
  void throwMissing() {
    if (missing != null) {
      AssertionError error = missing;
      missing = null;
      throw error;
    }
  }
}
