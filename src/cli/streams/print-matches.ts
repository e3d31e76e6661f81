/** `pico read` with filters. The server applies them, unless the read follows the tail or starts at a position. */
import { pathOf, withQuery } from "../../client/core/stream-path.ts";
import { Transport } from "../../client/http/transport.ts";
import { picoError } from "../../client/pico/errors.ts";
import { type PicoRecord, readJsonRecord } from "../../client/pico/records.ts";
import { TopicRecord } from "../../client/pico/topic-page.ts";
import { runInline } from "../../lib/async/work-queue.ts";
import { utf8Decoder } from "../../lib/bytes.ts";
import { suggestCondition } from "../../services/search/condition-parser.ts";
import {
  addOmissions,
  compileOmissionTest,
  explainOmission,
  isSkipped,
  listOmissions,
  type Omission,
  type OmissionCounts,
} from "../../services/search/omissions.ts";
import { compileFilter } from "../../services/search/record-filter.ts";
import { readClientSettings, readRetryMs, toClientOptions } from "../connection/client-flags.ts";
import { parseStreamOperand } from "../connection/open-stream.ts";
import { OutageNotice } from "../connection/outage-notice.ts";
import type { CommandCall } from "../framework/command-definition.ts";
import { defineCallFlag, type FlagDefinition } from "../framework/flag-definition.ts";
import { unsupported } from "../framework/format-error.ts";
import { printPage, shownPart } from "../output/record-lines.ts";
import { openPayloadSaver } from "../payload/save.ts";
import { readPart } from "./part-flags.ts";
import { printRecords } from "./print-records.ts";
import { parseTime, readRecordFormat } from "./read-flags.ts";

export const FILTER_FLAGS: readonly FlagDefinition[] = [
  defineCallFlag("--key", "KEY", "only records with this key", null),
  defineCallFlag("--text", "TEXT", "only records with this text in the key, a header or the body, in any case", null),
  { ...defineCallFlag("--header", "NAME[=VALUE]", "only records with this header", null), isRepeatable: true },
  { ...defineCallFlag("--where", "CONDITION", "only records whose JSON has such a field, as in '.total > 100'", null), isRepeatable: true },
  defineCallFlag("--until", "TIME", "only records before this time, given as for --since", null),
];

interface SearchPage {
  readonly next: string | null;
  readonly skipped: number;
  /** A node of 0.4.0 does not send it. */
  readonly omissions?: readonly Omission[];
  readonly records: readonly { readonly segment?: number }[];
}

/** `filters` are those of `FILTER_FLAGS` that are given. Resolves with the exit code. */
export async function printMatches(call: CommandCall, filters: readonly string[]): Promise<number> {
  const { operands, values, self } = call;
  const unsearchable = ["--from", "--position", "--follow", "--no-decode"].filter((flag) => values.isGiven(flag));
  values.assertAtMostOne([...filters.slice(0, 1), "--last", "--group"]);
  values.assertAtMostOne(["--until", ...unsearchable.slice(0, 1)]);
  const settings = await readClientSettings(values, self);
  if (settings.protocol === "ds") throw unsupported(`${filters[0]}: Durable Streams cannot search; use --protocol pico`);
  if (unsearchable.length > 0) return filterLocally(call);
  const format = readRecordFormat(values, settings.protocol);
  const notice = new OutageNotice(self, readRetryMs(values));
  const saver = openPayloadSaver(call, settings, notice);
  const transport = new Transport(toClientOptions(settings, notice), picoError);
  const part = readPart(values);
  let path = withQuery(`/_sys/search${pathOf(parseStreamOperand(operands[0] ?? ""))}`, { ...part });
  for (const flag of values.isGiven("--since") ? [...filters, "--since"] : filters) {
    const isTime = flag === "--since" || flag === "--until";
    for (const given of values.list(flag))
      path = withQuery(path, { [flag.slice(2)]: isTime ? parseTime(given, self.clock.nowMs()) : given.text });
  }
  let page: SearchPage = { next: "", skipped: 0, records: [] };
  let hasMatch = false;
  while (page.next !== null) {
    const { body } = await transport.request({ method: "GET", path: withQuery(path, { cursor: page.next }), isRepeatable: true });
    page = JSON.parse(utf8Decoder.decode(body));
    const records = page.records.map((item) =>
      item.segment === undefined || part !== null ? readJsonRecord(item) : new TopicRecord(item.segment, readJsonRecord(item)),
    );
    hasMatch ||= records.length > 0;
    await saver?.save({ records });
    await printPage(self, { records }, format);
  }
  for (const note of notesOf(page)) self.errors.write(`pico: ${note}\n`);
  if (!hasMatch) hintAtCondition(call);
  return 0;
}

function notesOf({ skipped, omissions = [] }: SearchPage): string[] {
  const explained = omissions.reduce((sum, { reason, count }) => (isSkipped(reason) ? sum + count : sum), 0);
  const notes = omissions.map(({ message }) => message);
  if (skipped > explained) notes.push(`skipped ${skipped - explained} of the records, as undecodable or too large for --where`);
  return notes;
}

function hintAtCondition({ values, self }: CommandCall): void {
  const condition = suggestCondition(values.list("--text")[0]?.text ?? "");
  if (condition !== null) self.errors.write(`pico: no record matched the text; to compare a field, use --where '${condition}'\n`);
}

/** A read that follows the tail may never end, so the first record that is skipped for each reason is reported at once. */
async function filterLocally(call: CommandCall): Promise<number> {
  const { values, self } = call;
  const given = (flag: string): string[] => values.list(flag).map(({ text }) => text);
  const terms = { key: given("--key")[0], text: given("--text")[0], header: given("--header"), where: given("--where") };
  const filter = compileFilter(terms);
  const omissionOf = compileOmissionTest(terms);
  const counts: OmissionCounts = {};
  const accepts = (record: PicoRecord): boolean => {
    const shown = { key: shownPart(record, "key"), headers: record.headers, body: shownPart(record, "body") };
    const result = runInline(filter({ ...shown, isDecoded: record.decoded?.body !== undefined }));
    const hasDecodingProblem = record.decoded?.error !== undefined;
    const reason = omissionOf({ ...shown, isPayload: record.payload !== null, hasDecodingProblem }, result);
    if (reason === null) return result === "match";
    if (counts[reason] === undefined) self.errors.write(`pico: skipped record ${record.seq}: ${explainOmission(reason)}\n`);
    addOmissions(counts, reason);
    return false;
  };
  const exitCode = await printRecords(call, "start", accepts);
  for (const { count, message } of listOmissions(counts)) if (count > 1) self.errors.write(`pico: ${message}\n`);
  return exitCode;
}
