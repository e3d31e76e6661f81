/** Starts the servers of one comparison side by side, so that they can take turns and each stays warm. */
import { join } from "node:path";
import { freePort } from "../../scripts/free-port.ts";
import { CloudBucket } from "../bucket/cloud-bucket.ts";
import { LocalCluster } from "../lib/local-cluster.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "../lib/server-process.ts";
import { type Endpoints, ourServer, type Subject } from "../lib/subjects.ts";

export interface RunningServer extends Endpoints {
  readonly label: string;
  readonly pid: number;
  /** Only PicoMQ listens on it. */
  readonly kafkaPort: number;
  /** The listener that reports readiness. For PicoMQ, that is the admin listener. */
  readonly admin: string;
}

export class Servers {
  readonly running: RunningServer[] = [];
  readonly #directory = makeTempDirectory();
  readonly #processes: ServerProcess[] = [];

  async startPico(executable: string, flags: readonly string[] = []): Promise<RunningServer> {
    const kafkaPort = await freePort();
    const allFlags = [...flags, "--kafka-listen", `127.0.0.1:${kafkaPort}`];
    const subject = ourServer({ id: "pico", checkout: join(import.meta.dir, "../.."), fromSource: false, executable, flags: allFlags });
    return this.start(subject, executable, kafkaPort);
  }

  async start({ prepare }: Subject, label: string, kafkaPort = 0): Promise<RunningServer> {
    const place = join(this.#directory, String(this.running.length));
    const prepared = await prepare(place);
    const started = await ServerProcess.start(prepared, `${place}.log`);
    const server = { ...prepared.endpoints, label, pid: started.pid, kafkaPort, admin: new URL(prepared.probe.url).origin };
    this.#processes.push(started);
    this.running.push(server);
    return server;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#processes.map((started) => started.kill()));
    removeDirectory(this.#directory);
  }
}

/** Starts three nodes whose WALs and data are on the stand-in bucket. `resources` stops them. */
export async function startBucketCluster(executable: string, resources: AsyncDisposableStack): Promise<LocalCluster> {
  Object.assign(process.env, CloudBucket.environment);
  const directory = resources.adopt(makeTempDirectory(), removeDirectory);
  const bucket = resources.use(await CloudBucket.start());
  const flagsOf = (): string[] => ["--meta-url", `sqlite:${join(directory, "meta.db")}`, "--storage", bucket.uri];
  return resources.use(await LocalCluster.start({ nodeCount: 3, fromSource: false, executable, flagsOf }));
}
