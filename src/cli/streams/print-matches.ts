/** `pico read` with filters. The server applies them, unless the read follows the tail or starts at a position. */
import { isStreamError } from "../../client/core/errors/stream-error.ts";
import { pathOf, withQuery } from "../../client/core/stream/stream-path.ts";
import { Transport } from "../../client/http/transport.ts";
import { picoError } from "../../client/pico/errors.ts";
import { readJsonRecord } from "../../client/pico/records.ts";
import { TopicRecord } from "../../client/pico/topic-page.ts";
import { utf8Decoder } from "../../lib/bytes.ts";
import { suggestCondition } from "../../services/search/condition-parser.ts";
import type { Omission } from "../../services/search/omissions.ts";
import { type ClientSettings, readClientSettings, readRetryMs, toClientOptions } from "../connection/client-flags.ts";
import { parseStreamOperand } from "../connection/open-stream.ts";
import { OutageNotice } from "../connection/outage-notice.ts";
import type { CommandCall } from "../framework/command-definition.ts";
import { defineCallFlag, type FlagDefinition } from "../framework/flag-definition.ts";
import { unsupported } from "../framework/format-error.ts";
import { printPage } from "../output/record-lines.ts";
import { openPayloadSaver } from "../payload/save.ts";
import { filterLocally } from "./local-filter.ts";
import { readPart } from "./part-flags.ts";
import { parseTime, readRecordFormat } from "./read-flags.ts";

export const FILTER_FLAGS: readonly FlagDefinition[] = [
  defineCallFlag("--key", "KEY", "only records with this key", null),
  defineCallFlag("--text", "TEXT", "only records with this text in the key, a header or the body, in any case", null),
  { ...defineCallFlag("--header", "NAME[=VALUE]", "only records with this header", null), isRepeatable: true },
  { ...defineCallFlag("--where", "CONDITION", "only records whose JSON has such a field, as in '.total > 100'", null), isRepeatable: true },
  defineCallFlag("--until", "TIME", "only records before this time, given as for --since", null),
];

const AFTER_ALL_RECORDS = "9999-01-01T00:00:00Z";

interface SearchPage {
  readonly next: string | null;
  readonly omissions: readonly Omission[];
  readonly records: readonly { readonly segment?: number }[];
}

/** `filters` are those of `FILTER_FLAGS` that are given. Resolves with the exit code. */
export async function printMatches(call: CommandCall, filters: readonly string[]): Promise<number> {
  const { values, self } = call;
  const unsearchable = ["--from", "--position", "--follow", "--no-decode"].filter((flag) => values.isGiven(flag));
  values.assertAtMostOne([...filters.slice(0, 1), "--last", "--group"]);
  values.assertAtMostOne(["--until", ...unsearchable.slice(0, 1)]);
  const settings = await readClientSettings(values, self);
  if (settings.protocol === "ds") throw unsupported(`${filters[0]}: Durable Streams cannot search; use --protocol pico`);
  if (unsearchable.length > 0) {
    const exitCode = await filterLocally(call);
    if (exitCode === 0 && !values.isOn("--follow")) await reportOpenTransaction(call, settings);
    return exitCode;
  }
  const format = readRecordFormat(values, settings.protocol);
  const notice = new OutageNotice(self, readRetryMs(values));
  const saver = openPayloadSaver(call, settings, notice);
  const transport = new Transport(toClientOptions(settings, notice), picoError);
  const part = readPart(values);
  let path = searchPathOf(call);
  for (const flag of values.isGiven("--since") ? [...filters, "--since"] : filters) {
    const isTime = flag === "--since" || flag === "--until";
    for (const given of values.list(flag))
      path = withQuery(path, { [flag.slice(2)]: isTime ? parseTime(given, self.clock.nowMs()) : given.text });
  }
  let page: SearchPage = { next: "", omissions: [], records: [] };
  let hasMatch = false;
  while (page.next !== null) {
    page = await fetchSearchPage(transport, path, page.next);
    const records = page.records.map((item) =>
      item.segment === undefined || part !== null ? readJsonRecord(item) : new TopicRecord(item.segment, readJsonRecord(item)),
    );
    hasMatch ||= records.length > 0;
    await saver?.save({ records });
    await printPage(self, { records }, format);
  }
  for (const { message } of page.omissions) self.errors.write(`pico: ${message}\n`);
  if (!hasMatch) hintAtCondition(call);
  return 0;
}

function searchPathOf({ operands, values }: CommandCall): string {
  return withQuery(`/_sys/search${pathOf(parseStreamOperand(operands[0] ?? ""))}`, { ...readPart(values) });
}

export async function fetchSearchPage(transport: Transport, path: string, cursor: string): Promise<SearchPage> {
  const { body } = await transport.request({ method: "GET", path: withQuery(path, { cursor }), isRepeatable: true });
  return JSON.parse(utf8Decoder.decode(body));
}

function hintAtCondition({ values, self }: CommandCall): void {
  const condition = suggestCondition(values.list("--text")[0]?.text ?? "");
  if (condition !== null) self.errors.write(`pico: no record matched the text; to compare a field, use --where '${condition}'\n`);
}

/** A read does not show that a transaction holds records back. A search that starts after the last record does, and reads nothing. */
async function reportOpenTransaction(call: CommandCall, settings: ClientSettings): Promise<void> {
  const transport = new Transport(toClientOptions(settings), picoError);
  const path = withQuery(searchPathOf(call), { since: AFTER_ALL_RECORDS });
  let page: SearchPage = { next: "", omissions: [], records: [] };
  try {
    while (page.next !== null) page = await fetchSearchPage(transport, path, page.next);
  } catch (error) {
    // The records are printed, also if the node has since gone down.
    if (isStreamError(error)) return;
    throw error;
  }
  const held = page.omissions.find(({ reason }) => reason === "open_transaction");
  if (held !== undefined) call.self.errors.write(`pico: ${held.message}\n`);
}
