/**
 * Restate in its fastest form that still syncs every write: one partition, no history, and plain services. Its handlers run in this
 * process.
 *
 * Its server contacts GitHub at each start, and has no setting against that. So it starts only in a network namespace that has nothing but
 * loopback, and its packages must be installed before the benchmark enters that.
 */
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { createServer, type Http2ServerRequest, type Http2ServerResponse } from "node:http2";
import { createRequire } from "node:module";
import { join } from "node:path";
import { freePort } from "../../scripts/free-port.ts";
import { isNetworkIsolated } from "../../test/support/network-namespace.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "../lib/server-process.ts";
import { PEERS_DIRECTORY } from "../lib/subjects.ts";
import { double, type Handlers, runJob, type StepJob, type StepSystem, type Workflow } from "./step-jobs.ts";
import { CONCURRENCY } from "./systems.ts";

const PACKAGES = ["@restatedev/restate-sdk@1.17.2", "@restatedev/restate-server@1.8.1"];
const DIRECTORY = join(PEERS_DIRECTORY, "restate");
const MANIFEST = join(DIRECTORY, "package.json");
const SERVER = join(DIRECTORY, `node_modules/@restatedev/restate-server-linux-${process.arch}/bin/restate-server`);

interface Context {
  run(name: string, run: () => Promise<unknown>): Promise<unknown>;
  awakeable(): { readonly id: string; readonly promise: Promise<unknown> };
  serviceClient(service: { name: string }): { double(number: number): Promise<number> };
}

interface RestateSdk {
  service(definition: { name: string; handlers: object }): object;
  createEndpointHandler(options: object): (request: Http2ServerRequest, response: Http2ServerResponse) => void;
  RestatePromise: { all(promises: readonly Promise<unknown>[]): Promise<unknown[]> };
}

/** The server's package depends on one that reports each installation from a script, so no scripts run. */
export async function installRestate(): Promise<void> {
  if (existsSync(SERVER)) return;
  mkdirSync(DIRECTORY, { recursive: true });
  // Keeps npm from using a package.json in a parent directory.
  writeFileSync(MANIFEST, '{"private":true}\n');
  const environment = { ...process.env, SCARF_ANALYTICS: "false", DO_NOT_TRACK: "1" };
  await Bun.$`npm install --prefix ${DIRECTORY} --ignore-scripts --no-audit --no-fund ${PACKAGES}`.env(environment);
}

export async function startRestate(handlers: Handlers): Promise<StepSystem> {
  await using starting = new AsyncDisposableStack();
  const { pid, ingress, admin } = await startServer(starting);
  /** The id with which each waiting job is signalled, by the job's own id. */
  const awakeableIds = new Map<string, string>();
  await post(`${admin}/deployments`, { uri: await serveHandlers(starting, handlers, awakeableIds) });
  // The first call waits until the partition has a leader.
  await post(`${ingress}/children/double`, 1);
  const started = starting.move();
  return {
    serverPid: pid,
    unfinishedMax: CONCURRENCY,
    async send(job) {
      await post(`${ingress}/jobs/run/send`, job);
      return String(job.id);
    },
    signal: (ref) => post(`${ingress}/restate/awakeables/${awakeableIds.get(ref)}/resolve`, true),
    [Symbol.asyncDispose]: () => started.disposeAsync(),
  };
}

async function startServer(cleanup: AsyncDisposableStack): Promise<{ pid: number; ingress: string; admin: string }> {
  if (!isNetworkIsolated()) throw new Error("Restate's server contacts GitHub; start it in a network namespace that has only loopback");
  const directory = cleanup.adopt(makeTempDirectory(), removeDirectory);
  const ingress = `127.0.0.1:${await freePort()}`;
  const admin = `127.0.0.1:${await freePort()}`;
  const configFile = join(directory, "restate.toml");
  writeFileSync(
    configFile,
    `base-dir = ${JSON.stringify(directory)}
bind-address = "127.0.0.1:${await freePort()}"
listen-mode = "tcp"
disable-telemetry = true
disable-prometheus = true
log-filter = "warn"
default-num-partitions = 1
default-journal-retention = "0s"
log-server.rocksdb-disable-wal-fsync = false
ingress.bind-address = "${ingress}"
admin.bind-address = "${admin}"
`,
  );
  const command = [SERVER, "--config-file", configFile];
  const server = await ServerProcess.start({ command, probe: { url: `http://${admin}/health`, expects: "ready" } }, join(directory, "log"));
  cleanup.defer(() => server.kill());
  return { pid: server.pid, ingress: `http://${ingress}`, admin: `http://${admin}` };
}

/** Returns the URL of the handlers. With HTTP/2, the server keeps one stream open for each job, and need not replay it after a step. */
async function serveHandlers(cleanup: AsyncDisposableStack, handlers: Handlers, awakeableIds: Map<string, string>): Promise<string> {
  const sdk: RestateSdk = createRequire(MANIFEST)("@restatedev/restate-sdk");
  const workflowOf = (context: Context, job: StepJob): Workflow => ({
    step: (name, run) => context.run(name, run),
    waitForSignal() {
      const { id, promise } = context.awakeable();
      awakeableIds.set(String(job.id), id);
      return promise;
    },
    callChildren: (numbers) => sdk.RestatePromise.all(numbers.map((number) => context.serviceClient({ name: "children" }).double(number))),
  });
  const run = (context: Context, job: StepJob): Promise<void> => runJob(job, workflowOf(context, job), handlers);
  const services = [
    sdk.service({ name: "jobs", handlers: { run } }),
    sdk.service({ name: "children", handlers: { double: async (_context: Context, number: number) => double(number) } }),
  ];
  // By default the SDK prints two lines for each job.
  const logger = ({ level }: { level: string }, ...parts: unknown[]): void => {
    if (level === "error") console.error(...parts);
  };
  const port = await freePort();
  const server = createServer(sdk.createEndpointHandler({ services, logger }));
  await new Promise<void>((resolve) => server.listen(port, "127.0.0.1", resolve));
  cleanup.defer(() => void server.close());
  return `http://127.0.0.1:${port}`;
}

async function post(url: string, value: unknown): Promise<void> {
  const response = await fetch(url, { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(value) });
  const text = await response.text();
  if (!response.ok) throw new Error(`${url}: ${response.status} ${text}`);
}
