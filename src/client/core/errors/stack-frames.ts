/** Reads the frames of an error's stack, and tells the program's own from those of the client and the runtime. */

/** A line of a stack in Bun, Node and Chrome, or in Firefox and Safari. */
const FRAME = /^\s+at |^[^@]*@.*:\d+$/;
const RUNTIME_FRAME = /(?:\(|at |async )(?:node:|native[:)]|<anonymous>\)|index \d+\)|unknown\)?$)/;
/** Matches a frame of this file, and captures the directory of the client. */
const OWN_FRAME = /([^\s(@]+[/\\])core[/\\]errors[/\\]stack-frames\.[jt]s\b/;

let clientDirectory: string | null | undefined;

/** Returns no frames for a value that has no stack. It never throws. */
export function framesOf(error: unknown): string[] {
  try {
    const { stack, message } = error as Error;
    const lines = typeof stack === "string" ? stack.replace(String(message), "").split("\n") : [];
    return lines.filter((line) => FRAME.test(line));
  } catch {
    // The value is null or undefined, or one of its getters throws.
    return [];
  }
}

/** Like `framesOf`, without the frames of the client and the runtime. In a bundle, the client's cannot be told apart, and so they stay. */
export function programFramesOf(error: unknown): string[] {
  if (clientDirectory === undefined) clientDirectory = OWN_FRAME.exec(framesOf(new Error())[0] ?? "")?.[1] ?? null;
  const directory = clientDirectory;
  return framesOf(error).filter((frame) => !RUNTIME_FRAME.test(frame) && (directory === null || !frame.includes(directory)));
}
