/** Reads the frames of an error's stack, and tells the program's own from those of the client and the runtime. */

/** A line of a stack in Bun, Node and Chrome, or in Firefox and Safari. */
const FRAME = /^\s+at |^[^@]*@.*:\d+$/;
const RUNTIME_FRAME = /(?:\(|at |async )(?:node:|native[:)]|<anonymous>\)|index \d+\)|unknown\)?$)/;
/** A frame that has been cut off lacks its position. */
const FRAME_END = /:\d+\)?$/;
/** Matches a frame of this file, or of the package's bundle for Node, and captures the directory of the client. */
const OWN_FRAME = /([^\s(@]+[/\\])(?:core[/\\]errors[/\\]stack-frames|picomq-bundle)\.[jt]s\b/;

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

/** Like `framesOf`, without the frames of the client and the runtime. In a program's own bundle, the client's stay. */
export function programFramesOf(error: unknown): string[] {
  return framesOf(error).filter(isProgramFrame);
}

/** Takes a text that ends with a stack, which may be cut off. Removes the frames that are incomplete or not the program's. */
export function withProgramFrames(text: string): string {
  const [heading, ...lines] = text.split("\n");
  const kept = lines.filter((line) => !FRAME.test(line) || (FRAME_END.test(line) && isProgramFrame(line)));
  return [heading, ...kept].join("\n");
}

function isProgramFrame(frame: string): boolean {
  if (clientDirectory === undefined) clientDirectory = OWN_FRAME.exec(framesOf(new Error())[0] ?? "")?.[1] ?? null;
  return !RUNTIME_FRAME.test(frame) && (clientDirectory === null || !frame.includes(clientDirectory));
}
