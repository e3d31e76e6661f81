/** Runs the recipes in docs/guides/tracing.md verbatim, with OpenTelemetry's SDK, a node and an outbox in Postgres. */
import { expect, test } from "bun:test";
import { copyFileSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { OUTBOX_TABLES_SQL } from "../../src/io/sql/outbox/tables.ts";
import { installNpmPackages, installOnce, runTool } from "../e2e/interop/clients/install.ts";
import { serveNode } from "../support/command.ts";
import { describeOnPostgres } from "../support/postgres.ts";
import { installPythonEnvironment } from "../support/python-environment.ts";
import { makeTemporaryFolder } from "../support/temporary-folder.ts";

const ROOT = join(import.meta.dir, "../..");
const PACKAGES = [
  "@opentelemetry/api@1.9.0",
  "@opentelemetry/core@2.12.2",
  "@opentelemetry/instrumentation-http@0.223.3",
  "@opentelemetry/instrumentation-undici@0.33.0",
  "@opentelemetry/sdk-trace-node@2.12.2",
  "postgres@3.4.9",
];
/** Allows for a first run, which installs the packages. */
const TEST_MS_MAX = 480_000;

const EXPECTED_TRACES = `request
  process jobs, attempt 1, Error: the provider is down
  process jobs, attempt 2, Error: the handler timed out after 10 ms
  process jobs, attempt 1, Error: declined
  process jobs, attempt 1
    charge
  process jobs, attempt 1
    query
transaction
  process jobs, attempt 1
    query
process jobs, attempt 1
  query
worker
`;

const EXPECTED_TRACES_OF_BOTH_LANGUAGES = `request
  POST /jobs
  process jobs, RangeError
  process jobs
    GET /
    POST /plain
    POST /async
    process plain, ValueError
    process plain
      GET /
    process async, ValueError
    process async
      GET /
process binary
worker
`;

/** A handler's reports and steps, and the lookups before its sends. Their number and order vary. */
const HANDLER_QUEUE_REQUEST = /\/_sys\/queues\/(plain|async|jobs\/steps|jobs\/messages\/.*)$/;

interface Span {
  readonly traceId: string;
  readonly id: string;
  readonly parentId: string | null;
  readonly name: string;
  readonly kind: string;
  readonly isError: boolean;
  readonly attributes: Record<string, string | undefined>;
}

/** Writes the guide's blocks to the files that their first lines name, with the programs that use them and the packages. */
async function writeApplication(directory: string): Promise<void> {
  const packages = await installOnce(`tracing-${Bun.hash(PACKAGES.join()).toString(36)}`, (staging) =>
    installNpmPackages(staging, PACKAGES),
  );
  symlinkSync(join(packages, "node_modules"), join(directory, "node_modules"));
  await runTool([
    process.execPath,
    "build",
    join(ROOT, "src/client/index.ts"),
    "--target=node",
    "--outfile",
    join(directory, "client.mjs"),
  ]);
  for (const name of ["traced-application.mjs", "traced-peer.mjs", "traced_peer.py"]) {
    copyFileSync(join(import.meta.dir, name), join(directory, name));
  }
  const page = readFileSync(join(ROOT, "docs/guides/tracing.md"), "utf8");
  for (const [, name = "", code = ""] of page.matchAll(/^```(?:js\n\/\/|python\n#) (\S+)\n([\s\S]*?)^```$/gm)) {
    // The worker that the page leaves running has to end here.
    const ending = code.replace(".work(handler)", ".work(handler, { untilEmpty: true, onError() {} })");
    writeFileSync(join(directory, name), ending.replace('"picomq/client"', '"./client.mjs"'));
  }
}

async function outputOf(command: string[], cwd: string, env: Record<string, string | undefined>): Promise<string> {
  await using child = Bun.spawn(command, { cwd, env, stdio: ["ignore", "pipe", "pipe"] });
  const [output, errors, exitCode] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
  expect({ errors, exitCode }).toEqual({ errors: "", exitCode: 0 });
  return output;
}

function drawChildren(spans: readonly Span[], parent: Span | null, indent: string): string {
  const children = spans.filter((span) =>
    parent === null ? span.parentId === null : span.parentId === parent.id && span.traceId === parent.traceId,
  );
  let text = "";
  for (const span of children) {
    const url = span.attributes["url.full"] ?? span.attributes["http.url"];
    const path = url === undefined ? "" : ` ${new URL(url).pathname}`;
    if (parent !== null && HANDLER_QUEUE_REQUEST.test(path)) continue;
    const error = span.isError ? `, ${span.attributes["error.type"]}` : "";
    text += `${indent}${span.name}${path}${error}\n${drawChildren(spans, span, `${indent}  `)}`;
  }
  return text;
}

test(
  "a trace passes from Python to TypeScript and back, with the handlers' requests and without the workers' polls",
  async () => {
    await using folder = await makeTemporaryFolder();
    await writeApplication(folder.path);
    const python = await installPythonEnvironment(
      join(ROOT, ".cache/python-client/tracing"),
      join(import.meta.dir, "tracing-requirements.txt"),
    );
    const node = await serveNode(join(folder.path, "data"), []);
    let output = "";
    try {
      const env = { PATH: process.env.PATH, PICO_ENDPOINT: node.picoUrl, PYTHONPATH: join(ROOT, "clients/python/src") };
      output += await outputOf([python, "traced_peer.py", "send"], folder.path, env);
      output += await outputOf(["node", "traced-peer.mjs"], folder.path, env);
      output += await outputOf([python, "traced_peer.py", "work"], folder.path, env);
    } finally {
      await node.stop();
    }

    const lines = output.trim().split("\n");
    const spans = lines.map((line): Span => JSON.parse(line));
    expect(drawChildren(spans, null, "")).toBe(EXPECTED_TRACES_OF_BOTH_LANGUAGES);
    for (const span of spans.filter(({ name }) => name.startsWith("process "))) {
      expect(span.kind).toBe("CONSUMER");
      expect("error.type" in span.attributes).toBe(span.isError);
      expect(span.attributes).toMatchObject({
        "messaging.system": "picomq",
        "messaging.operation.name": "process",
        "messaging.operation.type": "process",
        "messaging.destination.name": span.name.replace("process ", ""),
        "messaging.message.id": expect.any(String),
      });
    }
  },
  TEST_MS_MAX,
);

describeOnPostgres("the recipe for tracing", (server) => {
  test(
    "keeps a job in its sender's trace through a retry, a timeout, a redrive, a sleep and the outbox",
    async () => {
      await using folder = await makeTemporaryFolder();
      await writeApplication(folder.path);

      const sql = server().client();
      await sql.unsafe(OUTBOX_TABLES_SQL).finally(() => sql.end());
      const node = await serveNode(join(folder.path, "data"), ["--outbox", server().url(), "--outbox-allow", "/"]);
      try {
        const env = { PICO_ENDPOINT: node.picoUrl, DATABASE_URL: server().url() };
        expect(await outputOf([process.execPath, "traced-application.mjs"], folder.path, env)).toBe(EXPECTED_TRACES);
      } finally {
        await node.stop();
      }
    },
    TEST_MS_MAX,
  );
});
