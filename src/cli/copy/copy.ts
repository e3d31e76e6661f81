/** `pico copy`. Prints a report on stdout, and progress and refusals on stderr. */

import { Transport } from "../../client/http/transport.ts";
import { parseServerUrls } from "../../client/nodes/server-urls.ts";
import { picoError } from "../../client/pico/errors.ts";
import { MemoryGuard } from "../../domain/memory/memory-guard.ts";
import type { MemoryLimit } from "../../io/memory-limit.ts";
import { systemMemory } from "../../io/process-memory.ts";
import { PicoError } from "../../lib/errors.ts";
import { formatCount } from "../../lib/format-count.ts";
import { respellBucket } from "../../node/config/bucket-spellings.ts";
import { budgetsOf } from "../../node/config/settings.ts";
import { formatMoment } from "../../node/ops/backup/core/report.ts";
import { type OpenedGeneration, openGeneration } from "../../node/ops/open/open-generation.ts";
import { type ClientSettings, RETRY_FLAG, readClientSettings, readRetryMs, toClientOptions } from "../connection/client-flags.ts";
import { CLUSTER_ID_DEFAULT, readClusterId } from "../connection/cluster-id.ts";
import { parseStreamOperand } from "../connection/open-stream.ts";
import { OutageNotice } from "../connection/outage-notice.ts";
import { type CommandCall, type CommandDetails, STREAM_OPERAND } from "../framework/command-definition.ts";
import { defineCallFlag, defineFlag } from "../framework/flag-definition.ts";
import { parseEndpoints } from "../framework/flag-values.ts";
import { unsupported } from "../framework/format-error.ts";
import { printNote } from "../framework/print-note.ts";
import { ProgressLine } from "../framework/progress-line.ts";
import { toPlainLine } from "../framework/terminal-text.ts";
import { printLines } from "../output/stream-lines.ts";
import { logToStderr, printWarnings, readPlace } from "../server/copy-command.ts";
import { readMoment } from "../server/restore.ts";
import { chooseMemoryLimit, MEMORY_LIMIT_FLAG } from "../server/serve-memory.ts";
import { copyStream } from "./copy-stream.ts";
import { Progress } from "./plan/progress.ts";
import { describeRemedies, Refusal } from "./remote/refusal.ts";
import { RemoteStream } from "./remote/remote-stream.ts";

export const COPY_COMMAND: CommandDetails = {
  description: [
    "Keeps its partitions, offsets, times, keys, payloads and settings, and without --as also the positions of its groups. Stop its " +
      "producers and consumers first. The token needs every operation on every stream.",
    "If the command is interrupted, or the original has grown, run it again: it stores nothing twice. If the name has other records, " +
      "it copies nothing, and prints the commands that work.",
  ],
  operands: [STREAM_OPERAND],
  flags: [
    defineCallFlag("--from", "DIR|URI|URL", "an archive or a data directory, or the address of a server's stream listener", null),
    defineFlag("--from-token", "TOKEN", "bearer token for that server", "none, or --token if both servers are the same"),
    defineCallFlag("--at", "TIME", "the archive's last generation up to this time, such as 2030-01-31T09:00:00Z or 2d", "the newest"),
    defineFlag("--cluster-id", "NAME", "the cluster whose backup is read", CLUSTER_ID_DEFAULT),
    defineCallFlag("--as", "NAME", "name of the copy", "that of the original"),
    defineCallFlag("--append", null, "add the records after those that the name has, at new offsets", null),
    defineCallFlag("--no-retention", null, "leave out retention, TTL and expiry, which may remove old records at once", null),
    defineCallFlag("--repeat-steps", null, "with --append, accept that workflows come back without their finished steps", null),
    RETRY_FLAG,
    MEMORY_LIMIT_FLAG,
  ],
  isClient: true,
  examples: [
    { line: "pico copy /orders --from s3://backups/pico", description: "bring a deleted topic back from the newest generation" },
    { line: "pico copy /orders --from s3://backups/pico --at 2d --as /orders-old", description: "copy it as it was two days ago" },
    { line: "pico copy /orders --from https://old.example.com:4437", description: "move it here from another cluster" },
  ],
  run: copy,
};

type ServerAccess = Pick<ClientSettings, "endpoint" | "token">;

async function copy(call: CommandCall): Promise<number> {
  const { values, self } = call;
  const sourceName = parseStreamOperand(call.operands[0] ?? "");
  const targetName = parseStreamOperand(values.text("--as")?.text ?? sourceName);
  const settings = await readClientSettings(values, self);
  if (settings.protocol !== "pico") throw unsupported("pico copy needs the Pico protocol; select its listener, and leave out --protocol");
  const retryMs = readRetryMs(values);
  const memoryLimit = chooseMemoryLimit(values, self.readMemoryLimit?.());
  const budgets = budgetsOf({ memoryLimit });
  using _guard = new MemoryGuard(self.clock, systemMemory, budgets.scarceBytes);

  const line = new ProgressLine(self);
  const connect = ({ endpoint, token }: ServerAccess, name: string): RemoteStream => {
    const options = toClientOptions({ endpoint, token, network: settings.network }, new OutageNotice(self, retryMs, line));
    return new RemoteStream(new Transport(options, picoError), name);
  };
  await using opened = new AsyncDisposableStack();
  const server = readSourceServer(call, settings);
  const access: ServerAccess & Partial<Pick<OpenedGeneration, "hasSteps" | "atMs">> =
    server ?? opened.use(await openArchive(call, memoryLimit));
  const source = connect(access, sourceName);
  const target = connect(settings, targetName);
  const progress = new Progress(self, line);
  const report: string[] = [];
  const finish = async (): Promise<void> => {
    line.clear();
    if (report.length > 0) await printLines(self, report);
    if (progress.recordCount > 0 && !progress.isReported)
      printNote(self, `stopped after ${formatCount(progress.recordCount, "record")}, which stay`);
  };
  try {
    await copyStream({
      source,
      target,
      isBackup: server === null,
      backupAtMs: access.atMs ?? null,
      keepsOffsets: !values.isOn("--append"),
      keepsRetention: !values.isOn("--no-retention"),
      hasWorkflows: (values.isOn("--repeat-steps") ? undefined : access.hasSteps) ?? (async () => false),
      pageBytes: budgets.copyPageBytes,
      clock: self.clock,
      progress,
      report: (text) => report.push(text),
    }).finally(finish);
    return 0;
  } catch (error) {
    if (!(error instanceof Refusal)) throw error;
    printNote(self, error.message);
    const remedies = await describeRemedies(error.remedies, { values, sourceName, target });
    self.errors.write(remedies.map((text) => `${toPlainLine(text)}\n`).join(""));
    return 1;
  }
}

/** Returns null unless `--from` is a URL. The target's token is never sent to another server. */
function readSourceServer({ values }: CommandCall, target: ServerAccess): ServerAccess | null {
  const from = values.text("--from");
  // The HTTPS address of a cloud's bucket is left to `readPlace`, which gives its spelling.
  if (from === null || !/^https?:/i.test(from.text) || respellBucket(from.text) !== null) return null;
  if (values.isGiven("--at"))
    throw new PicoError("settings", "--at needs an archive; a server has only its current state", { flag: "--at" });
  const endpoint = parseEndpoints(from);
  const targetUrls = parseServerUrls(target.endpoint);
  const isTarget = parseServerUrls(endpoint).every((url) => targetUrls.includes(url));
  // The variable may still be set for another cluster.
  const given = isTarget ? values.text("--from-token", []) : values.text("--from-token");
  return { endpoint, token: given?.text ?? (isTarget ? target.token : null) };
}

async function openArchive(call: CommandCall, memoryLimit: MemoryLimit | undefined): Promise<OpenedGeneration> {
  const { values, self } = call;
  const { clock, random, startNode } = self;
  const place = readPlace(call, "--from");
  if (place === undefined) {
    throw new PicoError("settings", "--from is required; pass a directory, a bucket's URI or a server's URL", { flag: "--from" });
  }
  const budgets = budgetsOf({ memoryLimit });
  const deps = { clusterId: readClusterId(values), clock, random, log: logToStderr(self), onProgress: () => {}, budgets };
  const generation = await openGeneration(deps, place, { atMs: readMoment(call), listeners: "pico", memoryLimit, startNode });
  printWarnings(self, generation.warnings);
  printNote(self, `opened the backup of ${formatMoment(generation.atMs)}`);
  return generation;
}
