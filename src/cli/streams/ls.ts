/** `pico ls`: lists streams. */

import type { PicoListItem } from "../../client/pico/list.ts";
import { PicoClient } from "../../client/pico-client.ts";
import { prefixMatcherOf } from "../../domain/auth/matcher.ts";
import { LIST_LIMIT_MAX, OFFSET_MAX } from "../../domain/limits.ts";
import { PicoError } from "../../lib/errors.ts";
import { shellQuote } from "../../lib/shell-quote.ts";
import { readClientSettings, toClientOptions } from "../connection/client-flags.ts";
import { LIST_PREFIX_HELP, LIST_PREFIX_OPERAND } from "../connection/list-prefix.ts";
import { rejectStreamUrl } from "../connection/stream-url.ts";
import type { CommandDetails } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { type FlagValues, invalidFlagValue } from "../framework/flag-values.ts";
import { unsupported } from "../framework/format-error.ts";
import { readSwitch } from "../framework/setting-flags.ts";
import { toPlainLine } from "../framework/terminal-text.ts";
import { describeShape, encodeStreamJson, printLines } from "../output/stream-lines.ts";

export const LS_COMMAND: CommandDetails = {
  description: [
    'Prints one line per stream, in byte order of the names, for example "/logs/app start=0 next=3 closed=false". A position is "-" ' +
      "if the responding node does not know it. With --limit, a note on stderr says when there are more. Not available over Durable Streams.",
    'A topic takes one line, for example "/orders partitions=8 closed=false" or "/orders segments=1..64 active=3 closed=false".',
  ],
  operands: [{ ...LIST_PREFIX_OPERAND, help: `${LIST_PREFIX_HELP}; the leading slash is optional` }],
  flags: [
    defineCallFlag("--prefix", "PREFIX", "the prefix as a flag, including its leading slash", "/"),
    defineCallFlag("--limit", "NUMBER", "maximum number of streams to list; 0 means all", 0),
    defineCallFlag("--after", "NAME", "start after this name", null),
    defineCallFlag("--outputs", null, "also list the outputs of jobs, as a PREFIX such as /emails/output does", null),
    defineCallFlag("--no-outputs", null, "leave out the outputs of jobs, whatever the PREFIX", null),
    defineCallFlag("--json", null, "print one JSON object per line", null),
  ],
  isClient: true,
  examples: [
    { line: "pico ls /logs/", description: "list the streams under /logs" },
    { line: "pico ls /logs/ --json | jq -r .name", description: "print only their names" },
    { line: "pico ls '/logs-*'", description: "list the streams whose names begin with /logs-" },
    { line: "pico ls --limit 100 --after /logs/app", description: "list the 100 streams after /logs/app" },
  ],
  async run({ operands: [operand], values, self }) {
    const settings = await readClientSettings(values, self);
    const selection = prefixMatcherOf(readPrefix(operand, values));
    const after = values.text("--after")?.text;
    if (after !== undefined) rejectStreamUrl({ text: after, origin: "--after" }, "stream");
    const limit = values.number("--limit", 0, OFFSET_MAX) ?? 0;
    if (settings.protocol === "ds") throw unsupported("Durable Streams has no stream listing; use --protocol pico");
    const client = new PicoClient(toClientOptions(settings));
    const outputs = readSwitch("--outputs", values);
    let left = limit === 0 ? Number.POSITIVE_INFINITY : limit;
    let position: { after?: string; cursor?: string } = after === undefined ? {} : { after };
    for (;;) {
      const pageSize = limit === 0 ? {} : { pageSize: Math.min(left, LIST_LIMIT_MAX) };
      const page = await client.listPage({ ...selection, outputs, ...pageSize, ...position });
      const { items } = page;
      await printLines(self, items.map(values.isOn("--json") ? toJson : describe));
      if (page.next === null) return 0;
      left -= items.length;
      // A page may be empty even though the list goes on.
      const lastName = items.at(-1)?.name;
      if (lastName !== undefined && left <= 0) {
        self.errors.write(`${toPlainLine(`pico: there are more streams; continue with --after ${shellQuote(lastName)}`)}\n`);
        return 0;
      }
      position = { cursor: page.next };
    }
  },
};

function readPrefix(operand: string | undefined, values: FlagValues): string {
  const flag = values.text("--prefix");
  if (operand === undefined) {
    if (flag !== null) rejectStreamUrl(flag, "stream");
    return flag?.text ?? "/";
  }
  if (flag !== null) throw new PicoError("settings", "PREFIX cannot be combined with --prefix; use one of them", { flag: "--prefix" });
  const given = { text: operand, origin: "PREFIX" };
  // An unset shell variable must not select every stream.
  if (operand === "") throw invalidFlagValue(given, "is empty; provide a value or omit it");
  rejectStreamUrl(given, "stream");
  return operand.startsWith("/") ? operand : `/${operand}`;
}

function toJson(item: PicoListItem): string {
  return encodeStreamJson({ ...item, next: item.tail });
}

function describe({ name, start, tail, isClosed, topic }: PicoListItem): string {
  if (topic !== undefined)
    return `${name} ${describeShape(topic)}${topic.kind === "elastic" ? ` active=${topic.activeCount}` : ""} closed=${isClosed}`;
  return `${name} start=${start ?? "-"} next=${tail ?? "-"} closed=${isClosed}`;
}
