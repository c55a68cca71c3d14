// The workflow that all systems run. `step(name, value)` returns value + 1 from a durable step.
export async function fiveSteps(input, step) {
  let value = input;
  for (let index = 0; index < 5; index++) {
    value = await step(`step-${index}`, value);
  }
  return value;
}
