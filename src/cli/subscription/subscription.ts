/** `pico subscription`: lists, describes, creates, changes and deletes subscriptions. */
import { queryOf } from "../../client/core/stream/stream-path.ts";
import { readObjects } from "../../client/core/values.ts";
import { LIST_LIMIT_MAX, SUBSCRIPTION_LEASE_MS_DEFAULT, SUBSCRIPTION_LEASE_MS_MAX } from "../../domain/limits.ts";
import { isObject, type JsonObject } from "../../lib/encoding/json-value.ts";
import { PicoError } from "../../lib/errors.ts";
import type { CommandCall, CommandDefinition } from "../framework/command-definition.ts";
import type { GroupDetails } from "../framework/command-group.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import type { FlagValues } from "../framework/flag-values.ts";
import { formatDuration, readSeconds } from "../framework/quantities.ts";
import { printLines } from "../output/stream-lines.ts";
import { alignColumns } from "../output/table.ts";
import { connect, ID_OPERAND, ROOT_FLAG, readSubscriptionPath, SUBSCRIPTIONS_ROUTE, unlessMissing } from "./requests.ts";

const LS: CommandDefinition = {
  name: "ls",
  summary: "list the subscriptions",
  description: ["Prints the id of each subscription in the cluster, one per line. If it has a root, that follows after a tab."],
  operands: [],
  flags: [defineCallFlag("--json", null, "print one JSON object per line", null)],
  isClient: true,
  examples: [{ line: "pico subscription ls", description: "list all subscriptions" }],
  async run(call) {
    const send = await connect(call);
    const toLine = ({ id, root }: JsonObject) =>
      call.values.isOn("--json") ? JSON.stringify({ id, root }) : `${id}${root ? `\t${root}` : ""}`;
    let cursor: string | undefined;
    do {
      const { document } = await send("GET", SUBSCRIPTIONS_ROUTE + queryOf({ cursor }));
      await printLines(call.self, readObjects(document, "items").map(toLine));
      cursor = typeof document.next === "string" ? document.next : undefined;
    } while (cursor !== undefined);
    return 0;
  },
};

const DESCRIBE: CommandDefinition = {
  name: "describe",
  summary: "print the configuration, the status and the lag of each linked stream",
  description: [
    'Prints a summary such as "id=indexer type=webhook status=active lag=40", the configuration and any error, and then a table of ' +
      "the linked streams with the acknowledged position, the next sequence number and the records between them.",
  ],
  operands: [ID_OPERAND],
  flags: [ROOT_FLAG, defineCallFlag("--json", null, "print everything as one JSON object", null)],
  isClient: true,
  examples: [{ line: "pico subscription describe indexer", description: "show how far behind it is" }],
  async run(call) {
    const document = await readAllPages(call);
    await printLines(call.self, call.values.isOn("--json") ? [JSON.stringify(document)] : toLines(document));
    return 0;
  },
};

/** Returns the protocol's document, with all links sorted by name. */
async function readAllPages(call: CommandCall): Promise<JsonObject> {
  const firstPath = readSubscriptionPath(call, { limit: LIST_LIMIT_MAX });
  const send = await connect(call);
  const pages: (readonly JsonObject[])[] = [];
  for (let path = firstPath; ; ) {
    const reply = await unlessMissing(send("GET", path));
    if (reply === null) throw noSuchSubscription(call);
    const { totals: _, next, ...document } = reply.document;
    pages.push(readObjects(document, "streams"));
    if (typeof next !== "string") return { ...document, streams: sortByName(pages.flat()) };
    path = readSubscriptionPath(call, { limit: LIST_LIMIT_MAX, cursor: next });
  }
}

/** The parts of a topic keep their order. */
function sortByName(links: readonly JsonObject[]): JsonObject[] {
  const named = links.map((link) => ({ link, name: decodeURIComponent(String(link.path).replace(/\?.*/, "")) }));
  named.sort((left, right) => (left.name === right.name ? 0 : left.name < right.name ? -1 : 1));
  return named.map(({ link }) => link);
}

function noSuchSubscription({ operands }: CommandCall): PicoError {
  return new PicoError("not_found", `there is no subscription ${JSON.stringify(operands[0])}; pico subscription ls lists ids and roots`);
}

function toLines(document: JsonObject): readonly string[] {
  const { id, type, status, webhook, lease_ttl_ms: leaseMs } = document;
  const links = readObjects(document, "streams").map(({ path, acked_offset, tail_offset }) => {
    const [position, tail] = [Number(acked_offset), Number(tail_offset)];
    return { lag: tail - position, cells: [path, position, tail, tail - position].map(String) };
  });
  const facts = {
    pattern: document.pattern,
    webhook: isObject(webhook) ? webhook.url : null,
    wakeStream: document.wake_stream,
    lease: formatDuration(Number(leaseMs)),
    description: document.description,
    lastError: document.last_error,
    nextAttempt: document.next_attempt_at,
  };
  return [
    `id=${id} type=${type} status=${status} lag=${links.reduce((sum, { lag }) => sum + lag, 0)}`,
    ...Object.entries(facts).flatMap(([name, value]) =>
      typeof value !== "string" ? [] : `${name}=${/\s/.test(value) ? JSON.stringify(value) : value}`,
    ),
    ...(links.length === 0 ? [] : ["", ...alignColumns([["STREAM", "POSITION", "NEXT", "LAG"], ...links.map(({ cells }) => cells)])]),
  ];
}

const CREATE: CommandDefinition = {
  name: "create",
  summary: "create a subscription",
  description: [
    "Needs --pattern or --stream for what to follow, and --webhook or --wake-stream for how to wake a worker. Existing streams are " +
      'followed from their ends. Prints "created=true" on stderr, or "created=false" if it exists with this configuration.',
  ],
  operands: [ID_OPERAND],
  flags: [
    defineCallFlag("--pattern", "GLOB", "follow the streams that match, where * is one segment of a name and ** any number", null),
    { ...defineCallFlag("--stream", "STREAM", "follow this stream or topic; may be repeated", null), isRepeatable: true },
    defineCallFlag("--webhook", "URL", "wake a worker with a POST to this URL", null),
    defineCallFlag("--wake-stream", "STREAM", "wake workers with an event in this JSON stream, which you create", null),
    defineCallFlag(
      "--lease",
      "DURATION",
      "how long a worker keeps a wake without a request",
      formatDuration(SUBSCRIPTION_LEASE_MS_DEFAULT),
    ),
    defineCallFlag("--description", "TEXT", "a note for operators", null),
    ROOT_FLAG,
  ],
  isClient: true,
  examples: [
    {
      line: "pico subscription create indexer --pattern '/events/*' --webhook https://worker.example/hooks",
      description: "call a webhook",
    },
    { line: "pico subscription create mailer --stream /inbox --wake-stream /wakes", description: "let workers claim the wakes" },
  ],
  async run(call) {
    const path = readSubscriptionPath(call, { limit: 1 });
    const config = readConfig(call.values);
    const { status } = await (await connect(call))("PUT", path, config);
    call.self.errors.write(`created=${status === 201}\n`);
    return 0;
  },
};

/** The protocol's paths are percent-encoded, and the command line's names are not. */
function toPath(name: string): string {
  return name.replace(/[%?#]/g, encodeURIComponent);
}

function readConfig(values: FlagValues): object {
  values.assertAtMostOne(["--webhook", "--wake-stream"]);
  const [url, wakeStream, pattern, description] = ["--webhook", "--wake-stream", "--pattern", "--description"].map(
    (flag) => values.text(flag)?.text,
  );
  const streams = values.list("--stream").map(({ text }) => toPath(text));
  if (pattern === undefined && streams.length === 0) {
    throw new PicoError("settings", "there is nothing to follow; add --pattern '/events/*' or --stream STREAM", { flag: "--pattern" });
  }
  if (url === undefined && wakeStream === undefined) {
    throw new PicoError("settings", "there is no way to wake a worker; add --webhook URL or --wake-stream STREAM", { flag: "--webhook" });
  }
  const leaseSeconds = readSeconds(values, "--lease", SUBSCRIPTION_LEASE_MS_MAX / 1000);
  return {
    ...(wakeStream === undefined ? { type: "webhook", webhook: { url } } : { type: "pull-wake", wake_stream: toPath(wakeStream) }),
    pattern,
    streams,
    description,
    lease_ttl_ms: leaseSeconds === null ? undefined : leaseSeconds * 1000,
  };
}

const SET: CommandDefinition = {
  name: "set",
  summary: "change the URL of a subscription's webhook",
  description: ["The cursors stay, so no record is skipped. A wake that has not been delivered goes to the new URL at once."],
  operands: [ID_OPERAND],
  flags: [defineCallFlag("--webhook", "URL", "wake a worker with a POST to this URL", null), ROOT_FLAG],
  isClient: true,
  examples: [{ line: "pico subscription set indexer --webhook https://worker.example/v2/hooks", description: "move the webhook" }],
  async run(call) {
    const path = readSubscriptionPath(call);
    const url = call.values.text("--webhook")?.text;
    if (url === undefined) throw new PicoError("settings", "there is nothing to change; add --webhook URL", { flag: "--webhook" });
    const send = await connect(call);
    if ((await unlessMissing(send("PATCH", path, { webhook: { url } }))) === null) throw noSuchSubscription(call);
    return 0;
  },
};

const DELETE: CommandDefinition = {
  name: "delete",
  summary: "delete a subscription and its cursors",
  description: ['Prints "deleted=true" on stderr, or "deleted=false" if it did not exist; both count as success. The records stay.'],
  operands: [ID_OPERAND],
  flags: [ROOT_FLAG],
  isClient: true,
  examples: [{ line: "pico subscription delete indexer", description: "delete the subscription" }],
  async run(call) {
    const path = readSubscriptionPath(call);
    const reply = await unlessMissing((await connect(call))("DELETE", path));
    call.self.errors.write(`deleted=${reply !== null}\n`);
    return 0;
  },
};

export const SUBSCRIPTION_COMMANDS: GroupDetails = {
  description: ["A subscription follows a set of streams, and wakes a worker with a webhook or an event when any of them has new records."],
  flags: [],
  commands: [LS, DESCRIBE, CREATE, SET, DELETE],
  misplaced: new Map([["list", "use pico subscription ls"]]),
};
