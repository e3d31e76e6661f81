/** Separates the frames of the user's code from those of libraries, the runtime and PicoMQ's clients. */

/** As V8, Bun, Java and our Python client print it, as Firefox and Safari do, or as Python does. */
const FRAME = /^\s+at (?:.*(?:[(/\\]|:\d|node:)|(?:async |new )?\S+$)|^[^@\s]*@.*\/.*:\d+$|^\s+File ".*", line \d+/;
const LIBRARY_FRAMES = [
  /[/\\](?:node_modules|site-packages|dist-packages|picomq_client)[/\\]/,
  /[/\\]lib(?:64)?[/\\]python\d|\\Python\d+\\Lib\\|<frozen /,
  /(?:\(|at |async )(?:(?:node|bun|ext|internal):|native(?:[:)]|$)|<anonymous>\)|index \d+\)|unknown\)?$)/,
  // The client, if it runs from a checkout.
  /[/\\]client[/\\]queue[/\\](?:core|steps|typed|working)[/\\]/,
];
/** The end of a long error is cut off. Without its position, a frame may lack the part that shows whose it is. */
const POSITION = /:\d+\)?(?: \{)?$|", line \d+/;

export const isFrame = (line) => FRAME.test(line);

/** Returns the error without the frames of libraries as `text`, and those as `libraryFrames`. Both keep their order. */
export function splitStack(error) {
  const kept = [];
  const libraryFrames = [];
  // Python prints a frame's source on further lines, with a deeper indent.
  for (const part of error.replaceAll("\r\n", "\n").match(/^( +)File ".*(?:\n\1 +.*)*|^.*/gm)) {
    const [line] = part.split("\n");
    const isLibrary = isFrame(line) && (!POSITION.test(line) || LIBRARY_FRAMES.some((form) => form.test(line)));
    (isLibrary ? libraryFrames : kept).push(part);
  }
  return { text: kept.join("\n"), libraryFrames };
}
