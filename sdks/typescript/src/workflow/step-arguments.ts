/** Gives each attempt of a step a copy of its arguments, and warns if a change to that copy is lost. */
import { isThenable } from "../turn/execution.js";
import type { WorkflowExecution } from "./execution.js";
import type { Step, StepContext } from "./step.js";
import { ANY_VALUE, fingerprint, TAGGED_VALUE } from "./values.js";

/** Returns a body that calls `run` with the values that the arguments have now. */
export function bindArguments(execution: WorkflowExecution, name: string, run: (step: StepContext, ...args: any[]) => unknown, args: readonly unknown[]): Step["body"] {
  const encoded = execution.encode(TAGGED_VALUE, args, Infinity, `The arguments of the step "${name}"`);
  const hasObjects = args.some((it) => typeof it === "object" && it !== null);
  return (step) => {
    const copy: unknown[] = ANY_VALUE.decode(encoded);
    const check = (result: unknown): unknown => {
      // A step with another result may have used its copy to compute that.
      if ((result === undefined || typeof result === "boolean") && !isSame(copy, ANY_VALUE.decode(encoded))) {
        execution.branches.warn("ARGUMENTS_CHANGED", `The step "${name}" has changed its copy of an argument, which the function does not see; return the value from the step.`);
      }
      return result;
    };
    const result = run(step, ...copy);
    if (!hasObjects) {
      return result;
    }
    return isThenable(result) ? Promise.resolve(result).then(check) : check(result);
  };
}

function isSame(copy: readonly unknown[], original: readonly unknown[]): boolean {
  try {
    return Buffer.compare(fingerprint(copy).data, fingerprint(original).data) === 0;
  } catch {
    // The step has added a value that is not data.
    return false;
  }
}
