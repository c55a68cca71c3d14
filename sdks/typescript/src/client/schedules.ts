/** Manages schedules (`client.schedules`). The server makes a schedule's calls, even if no client is running. */
import type { MessageInitShape } from "@bufbuild/protobuf";
import { toJson } from "@bufbuild/protobuf";
import { ValueSchema } from "@bufbuild/protobuf/wkt";

import { addressToId, idToAddress } from "../address.js";
import { decodeLoosely } from "../codec.js";
import type { Call } from "../describe.js";
import type { Duration } from "../duration.js";
import { toMillis } from "../duration.js";
import type { Schedule as WireSchedule, ScheduleSpec as WireSpec } from "../gen/callboard/control/v1/schedules_pb.js";
import { Overlap, ScheduleSpecSchema, SchedulesService } from "../gen/callboard/control/v1/schedules_pb.js";
import type { Payload } from "../gen/callboard/type/v1/type_pb.js";
import { uuidv7 } from "../ids.js";
import type { ActorAddress } from "../invoker.js";
import { toStringValues } from "../string-values.js";
import { unixMillis } from "../turn/outputs.js";
import type { Control, ToolOptions } from "./control.js";
import { dateOf } from "./control.js";

/**
 * What happens when a call is due while the previous one is still running. The new call is dropped ("skip"), waits
 * until the previous call completes ("queue"), or is sent immediately ("allow").
 */
export type OverlapPolicy = "skip" | "queue" | "allow";

/** The alternative ways to specify when a schedule fires. */
interface Times {
  /** The time at which the schedule fires once. */
  readonly at: Date;
  /** How long after its creation the schedule fires once. */
  readonly delay: Duration;
  /**
   * The interval between calls, which must be at least 100 ms. It is counted from `startsAt`, or else from the
   * schedule's creation.
   */
  readonly every: Duration;
  /**
   * The interval in calendar months. The day of the month and the time of day come from `startsAt`, or else from the
   * schedule's creation. In a month without that day, the schedule fires on the last day.
   */
  readonly everyMonths: number;
  /**
   * A cron expression with five fields, or six with seconds first. Also accepts @hourly, @daily, @weekly, @monthly and
   * @yearly.
   */
  readonly cron: string;
}

type Only<K extends keyof Times> = Pick<Times, K> & { readonly [Other in Exclude<keyof Times, K>]?: never };

/** When a schedule fires: exactly one of `at`, `delay`, `every`, `everyMonths` and `cron`. */
export type ScheduleTimes = Only<"at"> | Only<"delay"> | Only<"every"> | Only<"everyMonths"> | Only<"cron">;

/** The definition of a schedule: the call to make and when to make it. */
export type ScheduleSpec = {
  /** The call to make: `to(report, "daily").send({ to: "all" })`. */
  readonly call: Call;
  /** Metadata that is sent with each call. */
  readonly metadata?: Readonly<Record<string, string>>;
  /** The time zone for `cron` and `everyMonths`, such as "Europe/Berlin". Default: UTC. */
  readonly timeZone?: string;
  /** The maximum random delay that is added to each call. The delays are uniformly distributed. Default: 0. */
  readonly jitter?: Duration;
  /** How to handle a call that is due while the previous one is still running. Default: "skip". */
  readonly overlap?: OverlapPolicy;
  /**
   * How late a missed call may still start. A call that is overdue by more than this is skipped.
   *
   * By default, the most recent missed call starts late, unless the next call is already due. The default for a
   * one-time schedule is to fire no matter how late it is.
   */
  readonly catchUp?: Duration;
  /** The earliest time at which the schedule may fire. */
  readonly startsAt?: Date;
  /** The latest time at which the schedule may fire. */
  readonly endsAt?: Date;
  /** The number of calls after which the schedule ends. */
  readonly maxFirings?: number;
} & ScheduleTimes;

/** A schedule and its current status. */
export interface Schedule {
  /** The schedule's name, which is unique within the system. */
  readonly name: string;
  /** The actor that the schedule calls. */
  readonly target: ActorAddress;
  /** The action's wire name. */
  readonly action: string;
  /** The call's argument: the decoded value if it is JSON, otherwise the raw bytes. */
  readonly argument: unknown;
  /** True if the schedule is paused. */
  readonly paused: boolean;
  /** A counter that increases with each update. */
  readonly generation: number;
  /** When the schedule fires next; undefined if it has ended. */
  readonly next: Date | undefined;
  /** The number of times the schedule has fired. */
  readonly fired: number;
  /**
   * The number of calls that were not made because they were too late, were due during a pause, or overlapped the
   * previous call.
   */
  readonly missed: number;
  /** The number of calls that failed. */
  readonly failed: number;
  /** When the schedule last fired. */
  readonly lastFired: Date | undefined;
  /** The error of the most recent call; undefined if it succeeded. */
  readonly lastError: string | undefined;
  /** When the schedule was created. */
  readonly createdAt: Date | undefined;
  /** The schedule's definition as a protocol message. */
  readonly spec: WireSpec | undefined;
}

const { method: methods } = SchedulesService;
const OVERLAPS: Record<OverlapPolicy, Overlap> = {
  skip: Overlap.SKIP,
  queue: Overlap.QUEUE,
  allow: Overlap.ALLOW,
};

/**
 * Manages the schedules of the client's system. Every method throws a CallboardError if the server rejects the request.
 */
export class Schedules {
  readonly #control: Control;

  /** @internal */
  constructor(control: Control) {
    this.#control = control;
  }

  /**
   * Creates a schedule. Creating an identical schedule again has no effect.
   *
   * @param options `name` is generated if omitted. `paused` creates the schedule paused. `replace` replaces an existing
   *   schedule with the same name; a `delay` then counts from the replacement.
   */
  async create(
    spec: ScheduleSpec,
    options: ToolOptions & { readonly name?: string; readonly paused?: boolean; readonly replace?: boolean } = {},
  ): Promise<Schedule> {
    // Generate the name and request id here, so that all retries share them. A retry then cannot create a second
    // schedule, even if the first one has already fired or been deleted.
    const { name = uuidv7(), paused = false, replace = false } = options;
    const request = { ...this.#named(name), spec: specOf(spec), paused, replace, requestId: uuidv7() };
    return read((await this.#control.call(methods.createSchedule, request, options)).schedule);
  }

  /**
   * Replaces a schedule's definition. The schedule keeps its counters.
   *
   * @param options With `ifGeneration`, the update fails unless the schedule has that generation.
   */
  async update(
    name: string,
    spec: ScheduleSpec,
    options: ToolOptions & { readonly ifGeneration?: number } = {},
  ): Promise<Schedule> {
    const ifGeneration = BigInt(options.ifGeneration ?? 0);
    const request = { ...this.#named(name), spec: specOf(spec), ifGeneration };
    return read((await this.#control.call(methods.updateSchedule, request, options)).schedule);
  }

  /** Returns a schedule and its status. */
  async get(name: string, options?: ToolOptions): Promise<Schedule> {
    return read((await this.#control.call(methods.getSchedule, this.#named(name), options)).schedule);
  }

  /** Lists schedules in name order, with one request per page. */
  async *list(options: ToolOptions & { readonly prefix?: string } = {}): AsyncGenerator<Schedule, void, undefined> {
    let pageToken = "";
    do {
      const request = { system: this.#control.system, namePrefix: options.prefix ?? "", pageToken };
      const page = await this.#control.call(methods.listSchedules, request, options);
      yield* page.schedules.map(read);
      pageToken = page.nextPageToken;
    } while (pageToken !== "");
  }

  /** Pauses a schedule until it is resumed. */
  async pause(name: string, options?: ToolOptions): Promise<Schedule> {
    return read((await this.#control.call(methods.pauseSchedule, this.#named(name), options)).schedule);
  }

  /** Resumes a paused schedule. Calls that were due during the pause count as missed. */
  async resume(name: string, options?: ToolOptions): Promise<Schedule> {
    return read((await this.#control.call(methods.resumeSchedule, this.#named(name), options)).schedule);
  }

  /** Fires a schedule immediately, in addition to its regular times. Also works for a paused schedule. */
  async trigger(name: string, options?: ToolOptions): Promise<Schedule> {
    const request = { ...this.#named(name), requestId: uuidv7() };
    return read((await this.#control.call(methods.triggerSchedule, request, options)).schedule);
  }

  /** Deletes a schedule. A call that was already delivered to its actor still runs. */
  async delete(name: string, options?: ToolOptions): Promise<void> {
    const request = { ...this.#named(name), requestId: uuidv7() };
    await this.#control.call(methods.deleteSchedule, request, options);
  }

  /**
   * Returns the next times at which a spec would fire, without creating a schedule. The result has fewer than `count`
   * entries if the schedule would end earlier.
   */
  async preview(
    spec: ScheduleSpec,
    options: ToolOptions & { readonly count?: number; readonly after?: Date } = {},
  ): Promise<readonly Date[]> {
    const afterMs = options.after === undefined ? 0n : BigInt(unixMillis(options.after));
    const request = { spec: specOf(spec), count: options.count ?? 0, afterMs };
    const { timesMs } = await this.#control.call(methods.previewSchedule, request, options);
    return timesMs.map((time) => new Date(Number(time)));
  }

  #named(name: string): { system: string; name: string } {
    return { system: this.#control.system, name };
  }
}

type SpecInit = Exclude<MessageInitShape<typeof ScheduleSpecSchema>, WireSpec>;

function specOf(spec: ScheduleSpec): SpecInit {
  const { target, action, argument } = spec.call;
  const value = action.input.encode(argument) as Payload | undefined;
  const millis = (duration: Duration | undefined): bigint => BigInt(duration === undefined ? 0 : toMillis(duration));
  const time = (date: Date | undefined): bigint => BigInt(date === undefined ? 0 : unixMillis(date));
  return {
    target: addressToId(target),
    action: action.name,
    ...(value === undefined ? {} : { argument: { case: "payload", value } }),
    metadata: toStringValues(spec.metadata ?? {}, "metadata"),
    when: timesOf(spec),
    timeZone: spec.timeZone ?? "",
    jitterMs: millis(spec.jitter),
    overlap: spec.overlap === undefined ? Overlap.UNSPECIFIED : OVERLAPS[spec.overlap],
    catchupWindowMs: millis(spec.catchUp),
    startsAtMs: time(spec.startsAt),
    endsAtMs: time(spec.endsAt),
    maxFirings: BigInt(spec.maxFirings ?? 0),
  };
}

function timesOf({ at, delay, every, everyMonths, cron }: ScheduleTimes): NonNullable<SpecInit["when"]> {
  if (at !== undefined) {
    return { case: "atMs", value: BigInt(unixMillis(at)) };
  }
  if (delay !== undefined) {
    return { case: "delayMs", value: BigInt(toMillis(delay)) };
  }
  if (everyMonths !== undefined) {
    return { case: "intervalMonths", value: everyMonths };
  }
  return every === undefined
    ? { case: "cron", value: cron ?? "" }
    : { case: "intervalMs", value: BigInt(toMillis(every)) };
}

function read(from: WireSchedule | undefined): Schedule {
  const spec = from?.spec;
  const argument = spec?.argument;
  return {
    name: from?.name ?? "",
    target: idToAddress(spec?.target),
    action: spec?.action ?? "",
    argument:
      argument?.case === "json" ? toJson(ValueSchema, argument.value) : decodeLoosely(argument?.value),
    paused: from?.paused ?? false,
    generation: Number(from?.generation ?? 0n),
    next: dateOf(from?.nextMs ?? 0n),
    fired: Number(from?.fired ?? 0n),
    missed: Number(from?.missed ?? 0n),
    failed: Number(from?.failed ?? 0n),
    lastFired: dateOf(from?.lastFiredMs ?? 0n),
    lastError: from?.lastError || undefined,
    createdAt: dateOf(from?.createdMs ?? 0n),
    spec,
  };
}
