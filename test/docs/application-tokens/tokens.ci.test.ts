/** Runs a workflow with children and a progress URL, in both clients, under the tokens of "Going to production". */
import { describe, expect, test } from "bun:test";
import { join } from "node:path";
import { MemoryNode } from "../../support/memory-node.ts";
import { installPythonEnvironment } from "../../support/python-environment.ts";
import { Caller, REQUIRES_TOKENS } from "../permissions/caller.ts";
import { flagsByRole, issue } from "../permissions/guide-tokens.ts";
import { flagsFor, rightsNamedIn } from "../permissions/named-rights.ts";

const CASE_MS_MAX = 120_000;
const repository = join(import.meta.dir, "../../..");
const python = await installPythonEnvironment(join(repository, ".cache/python-client/tokens"), join(import.meta.dir, "requirements.txt"));
const COMMANDS = {
  TypeScript: [process.execPath, join(import.meta.dir, "application.mjs")],
  Python: [python, join(import.meta.dir, "application.py")],
};
/** The child of the negative row dies. */
const ROWS = [1, 2, -3, 4];
const RESULT = [2, 4, "failed", 8];

function flagsOf(role: string): readonly string[] {
  const flags = flagsByRole.get(role);
  if (flags === undefined) throw new Error(`the page has no token ${role}`);
  return flags;
}

/** In this order, all streams get all operations. */
function withStreamsFirst(flags: readonly string[]): string[] {
  const isOperation = (flag: string) => flag.startsWith("--op ");
  return [...flags.filter((flag) => !isOperation(flag)), ...flags.filter(isOperation)];
}

/** Starts a node with the two queues. The programs reach it through a proxy, which also notices the refusals that a client gets over. */
async function startApplication(command: readonly string[]) {
  const resources = new AsyncDisposableStack();
  const node = resources.use(await MemoryNode.start(REQUIRES_TOKENS));
  const root = Caller.root(node);
  const imports = root.client.queue("imports");
  await imports.ensure({ attemptsMax: 1 });
  await root.client.queue("chunks").ensure({ attemptsMax: 1 });
  const refusals: string[] = [];
  const proxy = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    idleTimeout: 0,
    async fetch(request) {
      const { method, headers, signal } = request;
      const { pathname, search } = new URL(request.url);
      const body = request.body === null ? null : await request.bytes();
      const response = await fetch(node.pico + pathname + search, { method, headers, body, signal, decompress: false }).catch(
        () => new Response(null, { status: 502 }),
      );
      if (response.status === 401 || response.status === 403) refusals.push(`${method} ${pathname}: ${await response.clone().text()}`);
      return response;
    },
  });
  resources.defer(() => proxy.stop(true));

  async function start(role: string, flags: readonly string[], ...words: string[]) {
    const { token } = await issue(root, withStreamsFirst(flags));
    const env = { PICO_ENDPOINT: proxy.url.origin, PICO_TOKEN: token, PYTHONPATH: join(repository, "clients/python/src") };
    const child = Bun.spawn([...command, role, ...words], { env, stdio: ["ignore", "pipe", "pipe"] });
    resources.defer(async () => {
      child.kill("SIGKILL");
      await child.exited;
    });
    return child;
  }

  async function signUrl(flags: readonly string[], ref: string) {
    const child = await start("progress-backend", flags, ref);
    return { url: (await child.stdout.text()).trim(), errors: await child.stderr.text() };
  }

  return { imports, refusals, start, signUrl, [Symbol.asyncDispose]: () => resources.disposeAsync() };
}

/** Returns the result or the error of an import whose worker has a token with these flags. */
async function resultWith(command: readonly string[], flags: readonly string[]): Promise<unknown> {
  await using application = await startApplication(command);
  const job = application.imports.job(await application.imports.send(ROWS, { output: true }));
  await application.start("child-worker", flagsOf("child-worker"));
  await application.start("workflow-worker", flags);
  return await job.result().catch((error: unknown) => error);
}

/** Follows a progress URL as a page does, until the job has ended. */
async function follow(response: Response): Promise<{ type: string; value?: unknown; repeat?: boolean }[]> {
  const events = [];
  let unfinished = "";
  for await (const text of response.body?.pipeThrough(new TextDecoderStream()) ?? []) {
    const blocks = (unfinished + text).split("\n\n");
    unfinished = blocks.pop() ?? "";
    for (const block of blocks.filter((each) => /^event: ?data$/m.test(each))) {
      const records: { body: string }[] = JSON.parse(/^data: ?(.*)$/m.exec(block)?.[1] ?? "");
      events.push(...records.map(({ body }) => JSON.parse(body)));
    }
    if (events.some(({ type }) => type === "result" || type === "dead")) break;
  }
  return events;
}

describe.each(Object.entries(COMMANDS))("in %s", (_, command) => {
  test(
    "a page follows a workflow with children to its result, and no request is refused",
    async () => {
      await using application = await startApplication(command);
      const ref = await application.imports.send(ROWS, { output: true });
      // The page opens before any worker runs, so the backend must create the output.
      const { url, errors } = await application.signUrl(flagsOf("progress-backend"), ref);
      expect(errors).toBe("");
      const claims = new URL(url).searchParams.get("access_token")?.split(".")[1] ?? "";
      expect(JSON.parse(Buffer.from(claims, "base64url").toString()).ops).toEqual(["view"]);
      const page = await fetch(url);
      for (const role of ["workflow-worker", "child-worker"]) await application.start(role, flagsOf(role));
      const events = await follow(page);
      expect(application.refusals).toEqual([]);
      expect(events.filter(({ type, repeat }) => type === "progress" && !repeat).map(({ value }) => value)).toEqual([10, 90]);
      expect(events.at(-1)).toEqual({ type: "result", value: RESULT });
    },
    CASE_MS_MAX,
  );

  test.each([
    ["an ordinary worker's token", ["--stream /imports", "--op read"]],
    ["a token that lacks only the outputs", ["--stream /imports", "--stream /chunks", "--op read", "--op append"]],
    ["a token that lacks only append", ["--stream /imports", "--stream /chunks", "--prefix /chunks/output/", "--op read"]],
  ])(
    "with %s, a call's error names the children's queue and exactly what the page's token has besides",
    async (_, flags) => {
      const message = String(await resultWith(command, flags));
      expect(message).toContain('cannot call child jobs in the queue "chunks"');
      const widened = [...flags, ...flagsFor(rightsNamedIn(message))];
      expect(widened.toSorted()).toEqual(flagsOf("workflow-worker").toSorted());
      expect(await resultWith(command, widened)).toEqual(RESULT);
    },
    CASE_MS_MAX,
  );

  test.each([
    ["the source", ["--stream /imports", "--op view"]],
    ["another stream", ["--stream /other", "--op view"]],
  ])(
    "a backend that may only view %s can sign once it has what its error names",
    async (_, flags) => {
      await using application = await startApplication(command);
      const ref = await application.imports.send(ROWS, { output: true });
      const { errors } = await application.signUrl(flags, ref);
      const widened = new Set([...flags, ...flagsFor(rightsNamedIn(errors))]);
      expect([...widened].filter((flag) => flag !== "--stream /other").sort()).toEqual(flagsOf("progress-backend").toSorted());
      expect(await application.signUrl([...widened], ref)).toEqual({ url: expect.stringContaining("/imports/output/"), errors: "" });
    },
    CASE_MS_MAX,
  );
});
