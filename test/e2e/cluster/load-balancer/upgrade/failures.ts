/** Counts failures by phase and cause, including those that clients retry. */
import type { Fetch } from "../../../../../src/client/index.ts";
import { ENTRY_NODE_HEADER } from "../load-balancer.ts";
import { followStream, LONG_POLL_MS } from "../loads/reading.ts";
import type { Traffic } from "../traffic.ts";
import { type ClientModule, DEATH_MESSAGE } from "./application.ts";
import type { Rollout } from "./rollout.ts";

const STREAM_COUNT = 3;
const RETRIED_SNOOZE = "the worker keeps the job and tries again";

export class Failures {
  /** Failed attempts and lost leases. */
  readonly jobErrors: string[] = [];
  readonly #counts = new Map<string, number>();

  constructor(
    private readonly traffic: Traffic,
    private readonly rollout: Rollout,
  ) {}

  /** For a client that retries. */
  readonly countingFetch: Fetch = async (url, init) => {
    const response = await fetch(url, init);
    if (response.status >= 500) this.#count(`a retried request got ${this.#describe(response)}`);
    return response;
  };

  noteWorkerError(application: string, error: string, hasJob: boolean): void {
    if (error.includes(DEATH_MESSAGE)) return;
    if (hasJob && !error.includes(RETRIED_SNOOZE)) this.jobErrors.push(`${this.traffic.phase.name}: ${application}: ${error}`);
    else this.#count("a worker reported a request that it retries");
  }

  /** These appends are not retried, so their caller sees every rejection. */
  async startUnretriedAppends(oldClient: ClientModule): Promise<void> {
    for (let index = 0; index < STREAM_COUNT; index++) {
      const reportingFetch: Fetch = async (url, init) => {
        const response = await fetch(url, init);
        if (response.ok) return response;
        this.#count(`a plain append of the old client failed with ${this.#describe(response)}`);
        return response;
      };
      const client = new oldClient.PicoClient({
        url: this.traffic.entrance.url,
        shareAppends: false,
        retry: { attemptsMax: 1 },
        seams: { fetch: reportingFetch },
      });
      const stream = client.stream(`/unretried-${index}`);
      await stream.create();
      const rules = { writes: "plain", reader: "follower", pollMs: LONG_POLL_MS } as const;
      const history = this.traffic.addHistory(stream.name, rules);
      this.traffic.repeat(() => history.write((number) => stream.append(String(number))));
      followStream(this.traffic, history);
    }
  }

  print(): void {
    for (const [cause, count] of this.#counts) console.log(`${String(count).padStart(5)} ${cause}`);
  }

  #describe(response: Response): string {
    const nodeId = entryNodeOf(response);
    return `${response.status} through ${nodeId === null ? "no node" : `the ${this.rollout.ageOf(nodeId)} node ${nodeId}`}`;
  }

  #count(cause: string): void {
    const key = `${this.traffic.phase.name}: ${cause}`;
    this.#counts.set(key, (this.#counts.get(key) ?? 0) + 1);
  }
}

function entryNodeOf(response: Response): number | null {
  return Number(response.headers.get(ENTRY_NODE_HEADER)) || null;
}
