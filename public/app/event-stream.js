/** Parses server-sent events from a `fetch` response. `EventSource` would hide error responses and reconnect by its own rules. */

/** A larger event fails the stream. The largest record fits, even as base64. */
const EVENT_CHARS_MAX = 64 * 1024 * 1024;
/** The server sends a comment every 15 s, so a longer silence means that the connection is broken. */
const SILENCE_MS_MAX = 40_000;

/** Yields `{ event, data, id? }` until the response ends. Throws if the connection breaks or is silent. */
export async function* readEvents(response, abort) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let timer = null;
  let rest = "";
  let endsInLine = false;
  try {
    while (true) {
      timer = setTimeout(() => abort.abort(new Error("the event stream is silent")), SILENCE_MS_MAX);
      const { value, done } = await reader.read();
      clearTimeout(timer);
      if (done) return;
      // Scan the buffer only when a chunk ends an event, because a large event arrives in thousands of chunks.
      const isEnd = value.includes("\n\n") || (endsInLine && value.startsWith("\n"));
      endsInLine = value.endsWith("\n");
      rest += value;
      let end = isEnd ? rest.indexOf("\n\n") : -1;
      while (end >= 0) {
        const event = parseEvent(rest.slice(0, end));
        rest = rest.slice(end + 2);
        if (event !== null) yield event;
        end = rest.indexOf("\n\n");
      }
      if (rest.length > EVENT_CHARS_MAX) throw new Error("an event is too large for this page");
    }
  } finally {
    clearTimeout(timer);
    reader.cancel().catch(() => {
      // The connection is already closed.
    });
  }
}

/** Returns null for a block without data, such as a comment. The server ends lines with LF. */
function parseEvent(block) {
  let event = "message";
  let id;
  const data = [];
  for (const line of block.split("\n")) {
    if (line.startsWith("event:")) event = line.slice(6).trim();
    else if (line.startsWith("id:")) id = line.slice(3).trim();
    else if (line.startsWith("data:")) data.push(line.slice(line[5] === " " ? 6 : 5));
  }
  return data.length === 0 ? null : { event, data: data.join("\n"), id };
}
