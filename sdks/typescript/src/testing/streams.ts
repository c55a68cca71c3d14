/** Records the values that the tested actor writes to resumable streams. */
import { addressText } from "../address.js";
import { readJson } from "../json/read.js";
import type { ActorAddress } from "../invoker.js";
import { StreamAccumulator } from "../streams/pages.js";
import type { StreamWrite } from "../streams/writer.js";
import type { CallOutcome } from "../turn/calls.js";

export class KitStreams {
  readonly #streams = new Map<string, { readonly accumulator: StreamAccumulator<unknown>; readonly values: readonly unknown[] }>();

  write({ target, part, sequence, values }: StreamWrite): CallOutcome {
    const accumulator = this.#streams.get(addressText(target))?.accumulator ?? new StreamAccumulator();
    const events = [{ position: 0, part, reset: sequence === 0, values: readJson(values) as unknown[] }];
    this.#streams.set(addressText(target), { accumulator, values: accumulator.apply({ events, position: 0, more: false, status: "open" }).values });
    return { case: "reply", value: undefined };
  }

  valuesOf(stream: ActorAddress): readonly unknown[] {
    return this.#streams.get(addressText(stream))?.values ?? [];
  }
}
