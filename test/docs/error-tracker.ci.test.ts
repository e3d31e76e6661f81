/** Runs the recipe for Sentry in the guide to workers verbatim. In the long tier, the real Sentry reports to a mock on loopback. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { PicoClient } from "../../src/client/index.ts";
import { installOnce, runTool } from "../e2e/interop/clients/install.ts";
import { eventually } from "../support/eventually.ts";
import { IS_LONG_RUN } from "../support/long-run.ts";
import { MemoryNode } from "../support/memory-node.ts";
import { makeTemporaryFolder } from "../support/temporary-folder.ts";

setDefaultTimeout(300_000);

const SENTRY_PACKAGE = "@sentry/node@11.27.0";
const repository = join(import.meta.dir, "../..");
const page = readFileSync(join(repository, "docs/guides/workers.md"), "utf8");

interface SentryEvent {
  readonly exception: { readonly values: readonly { readonly value: string; readonly stacktrace: unknown }[] };
  readonly tags: { readonly queue: string };
  readonly extra: { readonly job: string };
}

/** Like the real one, it sends its events in the background, and so loses those that the program does not wait for. */
const FAKE_SENTRY = `
const events = [];
export const init = () => {};
export const captureException = (error, context) =>
  events.push({ exception: { values: [{ value: error.message, stacktrace: error.stack }] }, ...context });
export async function close() {
  const url = "http://" + new URL(process.env.SENTRY_DSN).host;
  for (const event of events) await fetch(url, { method: "POST", body: '{}\\n{"type":"event"}\\n' + JSON.stringify(event) });
}
`;

function applicationOf(url: string): string {
  return `
import { PermanentError, PicoClient } from "./client.mjs";

export const emails = new PicoClient({ url: "${url}" }).queue("emails");

export async function sendEmail(job) {
  if (job.json() === "step") await job.step("send", function sendEmailInStep() { throw new Error("step " + job.attempt + " has failed"); });
  if (job.json() === "caught") return job.step("send", () => Promise.reject(new Error("caught"))).catch(() => {});
  if (job.json() === "rejected") throw new PermanentError("no such user");
  if (job.json() === "broken" || job.attempt === 1) throw new Error("attempt " + job.attempt + " has failed");
}
`;
}

async function installSentry(directory: string): Promise<void> {
  if (IS_LONG_RUN) {
    const install = (prefix: string) => runTool(["npm", "install", "--prefix", prefix, "--ignore-scripts", "--no-audit", SENTRY_PACKAGE]);
    const home = await installOnce(SENTRY_PACKAGE.replace("/", "-"), async (staging) => void (await install(staging)));
    symlinkSync(join(home, "node_modules"), join(directory, "node_modules"));
    return;
  }
  const home = join(directory, "node_modules/@sentry/node");
  mkdirSync(home, { recursive: true });
  writeFileSync(join(home, "package.json"), JSON.stringify({ type: "module", exports: "./index.js" }));
  writeFileSync(join(home, "index.js"), FAKE_SENTRY);
}

async function writeProject(directory: string, url: string): Promise<void> {
  await Bun.build({ entrypoints: [join(repository, "src/client/index.ts")], outdir: directory, naming: "client.mjs", target: "node" });
  const [, code = ""] = /^```js\n(\/\/ reported-worker\.mjs\n[\s\S]*?)^```$/m.exec(page) ?? [];
  writeFileSync(join(directory, "reported-worker.mjs"), code.replace('"picomq/client"', '"./client.mjs"'));
  writeFileSync(join(directory, "emails.mjs"), applicationOf(url));
  await installSentry(directory);
}

test("each dead letter has one event with its stack, and an attempt that is retried has none", async () => {
  await using folder = await makeTemporaryFolder();
  await using node = await MemoryNode.start();
  const events: SentryEvent[] = [];
  await using sentry = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    async fetch(request) {
      const body = await request.bytes();
      const envelope = new TextDecoder().decode(request.headers.get("content-encoding") === "gzip" ? Bun.gunzipSync(body) : body);
      const [, header = "", item = ""] = envelope.split("\n");
      if ((JSON.parse(header) as { type: string }).type === "event") events.push(JSON.parse(item) as SentryEvent);
      return Response.json({});
    },
  });
  const queue = new PicoClient({ url: node.pico }).queue("emails");
  await queue.create({ attemptsMax: 2, backoffMs: 0, leaseMs: 3_600_000 });
  const broken = await queue.send("broken");
  const rejected = await queue.send("rejected");
  const step = await queue.send("step");
  await queue.send("flaky");
  await queue.send("caught");
  await writeProject(folder.path, node.pico);

  const env = { PATH: process.env.PATH, SENTRY_DSN: `http://key@127.0.0.1:${sentry.port}/1` };
  await using worker = Bun.spawn(["node", "reported-worker.mjs"], { cwd: folder.path, env, stdio: ["ignore", "ignore", "ignore"] });
  await eventually("all jobs have ended", async () => {
    const { dead, succeeded } = await queue.describe();
    return dead === 3 && succeeded === 2;
  });
  worker.kill("SIGTERM");
  expect(await worker.exited).toBe(0);

  const reports = events.map(({ exception, tags, extra }) => [exception.values[0]?.value, tags.queue, extra.job]);
  expect(reports.toSorted()).toEqual([
    ["attempt 2 has failed", "emails", broken],
    ["no such user", "emails", rejected],
    ["step 2 has failed", "emails", step],
  ]);
  for (const { exception } of events) expect(JSON.stringify(exception.values[0]?.stacktrace)).toContain("sendEmail");
});
