/** Finds the place in the user's code from which the SDK was called. */

const FRAME = /([^\s(]+):(\d+):(\d+)\)?$/;

export interface Frame {
  readonly file: string;
  readonly line: string | undefined;
  readonly column: string | undefined;
}

/** Returns the place of the call, or that of `thrown`. `place` is a text such as " at shop.js:12", or empty. `isOfLibrary` is true if a package is the direct caller. */
export function callSite(thrown?: Error): { readonly place: string; readonly isOfLibrary: boolean; readonly frame: Frame | undefined } {
  const current = framesOf(new Error());
  const frames = thrown === undefined ? current : framesOf(thrown);
  const own = current[0]?.file.replace(/workflow\/call-site\.\w+$/, "") ?? "";
  const isUsers = ({ file }: { file: string }): boolean => !file.startsWith(own) && !file.startsWith("node:") && !file.includes("/node_modules/");
  const caller = frames.find(({ file }) => !file.startsWith(`${own}workflow/`));
  const user = frames.find(isUsers);
  return { place: user ? ` at ${user.file.slice(user.file.lastIndexOf("/") + 1)}:${user.line}` : "", isOfLibrary: caller !== user || user === undefined, frame: user };
}

function framesOf({ stack }: Error): Frame[] {
  return String(stack).split("\n").filter((text) => text.trimStart().startsWith("at ")).flatMap((text) => {
    const [, file, line, column] = FRAME.exec(text) ?? [];
    return file === undefined ? [] : [{ file: file.replaceAll("\\", "/"), line, column }];
  });
}
