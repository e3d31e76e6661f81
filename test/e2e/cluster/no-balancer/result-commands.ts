/** `pico queue result` waits for only one job, so each fault gets a command of its own, which knows only the node that is about to go. */
import type { PicoQueue, QueueMessage } from "../../../../src/client/index.ts";
import { eventually } from "../../../support/eventually.ts";
import { commandVariables } from "../load-balancer/loads/commands.ts";
import type { Traffic } from "../load-balancer/traffic.ts";
import { PicoCommand } from "../pico-command.ts";

const WAIT_MS_MAX = 120_000;
const STARTED = "the job has started";

export class ResultCommands {
  readonly #queue: PicoQueue<number>;
  #release = Promise.withResolvers<void>();
  #jobCount = 0;

  private constructor(private readonly traffic: Traffic) {
    this.#queue = traffic.client.queue<number>("command-results");
  }

  static async start(traffic: Traffic): Promise<ResultCommands> {
    const commands = new ResultCommands(traffic);
    await commands.#queue.create();
    traffic.inBackground("the worker for pico queue result", (signal) =>
      commands.#queue.work((job) => commands.#handle(job), { concurrency: 4, signal }),
    );
    return commands;
  }

  /** Has a command wait at `url` for a job that runs for as long as `fault`. Throws unless the command then prints the result. */
  async waitDuring(url: string, fault: () => Promise<void>): Promise<void> {
    this.#release = Promise.withResolvers();
    const number = ++this.#jobCount;
    const ref = await this.#queue.send(number, { output: true });
    const command = new PicoCommand(["queue", "result", this.#queue.name, ref], commandVariables({ ...this.traffic.entrance, url }));
    try {
      await command.waitFor(({ errors }) => errors.includes(STARTED));
      await fault();
      this.#release.resolve();
      await eventually("pico queue result exits", () => command.child.exitCode !== null, WAIT_MS_MAX);
      const { exitCode, output, errors } = await command.ended;
      if (exitCode !== 0 || output !== `${number}\n`) throw new Error(`pico queue result exited with ${exitCode}: ${output}${errors}`);
    } finally {
      this.#release.resolve();
      command.child.kill("SIGKILL");
    }
  }

  async #handle(job: QueueMessage<number>): Promise<number> {
    await job.report(STARTED);
    if (job.json() === this.#jobCount) await this.#release.promise;
    return job.json();
  }
}
