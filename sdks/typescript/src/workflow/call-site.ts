/** Finds the place in the user's code from which the SDK was called. */

const FRAME = /([^\s(]+):(\d+):(\d+)\)?$/;
const FRAMES_MAX = 20;
const PACKAGE = /.*\/node_modules\/([^/]+)\//;

export interface Frame {
  readonly file: string;
  readonly line: string | undefined;
  readonly column: string | undefined;
}

export interface CallSite {
  /** A text such as " at shop.js:12", or empty. */
  readonly place: string;
  /** True if a package is the direct caller. */
  readonly isOfLibrary: boolean;
  /** That package, if the user's code has called it, and no other one is involved. */
  readonly library: string | undefined;
  readonly frame: Frame | undefined;
  /** That frame and its callers in the user's code. */
  readonly frames: readonly Frame[];
}

/** Returns the place of the call, or that of `thrown`. */
export function callSite(thrown?: Error): CallSite {
  const current = framesOf(deepError());
  const frames = thrown === undefined ? current : framesOf(thrown);
  const own = current[0]?.file.replace(/workflow\/call-site\.\w+$/, "") ?? "";
  const isUsers = ({ file }: { file: string }): boolean => !file.startsWith(own) && !file.startsWith("node:") && !file.includes("/node_modules/");
  const caller = frames.find(({ file }) => !file.startsWith(`${own}workflow/`));
  const users = frames.filter(isUsers);
  const [user] = users;
  const between = caller && user ? frames.slice(frames.indexOf(caller), frames.indexOf(user)) : [];
  const [library, other] = new Set(between.map(({ file }) => PACKAGE.exec(file)?.[1]));
  const place = user ? ` at ${user.file.slice(user.file.lastIndexOf("/") + 1)}:${user.line}` : "";
  return { place, isOfLibrary: caller !== user || user === undefined, library: other === undefined ? library : undefined, frame: user, frames: users };
}

/** The default of ten frames can end inside a library, before the user's code. */
function deepError(): Error {
  const limit = Error.stackTraceLimit;
  Reflect.set(Error, "stackTraceLimit", FRAMES_MAX);
  const error = new Error();
  Reflect.set(Error, "stackTraceLimit", limit);
  return error;
}

function framesOf({ stack }: Error): Frame[] {
  return String(stack).split("\n").filter((text) => text.trimStart().startsWith("at ")).flatMap((text) => {
    const [, file, line, column] = FRAME.exec(text) ?? [];
    return file === undefined ? [] : [{ file: file.replaceAll("\\", "/"), line, column }];
  });
}
