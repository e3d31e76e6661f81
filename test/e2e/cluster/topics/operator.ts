/** Keeps splitting, merging, growing and moving the segments of topics by hand, through random nodes. */
import type { SeededRandom } from "../../../support/seeded-random.ts";
import { HttpConnection } from "../http-connection.ts";
import type { PostgresCluster } from "../postgres-cluster.ts";
import { describe } from "../stream-requests.ts";
import { settingsRequest, TopicRequests } from "./topic-requests.ts";

export const SEGMENTS_MAX = 8;
const PARTITIONS_MAX = 24;
/** Their requests race, and some can proceed while others wait for a failed node. */
const RESHAPE_LOOPS = 3;
const RESHAPE_PAUSE_MS_MAX = 600;
const MOVE_PAUSE_MS_MAX = 600;
const GROW_PAUSE_MS_MAX = 10_000;
const MOVE_REQUEST_MS = 2000;
/** The segment may have been sealed or moved since the layout was read, and any node may be down. */
const MOVE_REJECTIONS = [400, 404, 409, 503];

export class Operator {
  /** The transfers that were accepted. */
  moveCount = 0;
  /** The requests to split or merge that got a final response. */
  reshapeCount = 0;
  readonly problems: string[] = [];
  readonly #loops: Promise<void>[] = [];
  readonly #stopped = Promise.withResolvers<true>();

  constructor(
    private readonly cluster: PostgresCluster,
    private readonly random: SeededRandom,
    /** Segments of a `fixed` topic are only moved. */
    names: { readonly elastic?: string; readonly partitioned?: string; readonly fixed?: string },
    movePauseMsMax = MOVE_PAUSE_MS_MAX,
  ) {
    if (names.elastic !== undefined) {
      for (let loop = 0; loop < RESHAPE_LOOPS; loop++) this.#repeat(names.elastic, RESHAPE_PAUSE_MS_MAX, (topic) => this.#reshape(topic));
    }
    if (names.partitioned !== undefined) this.#repeat(names.partitioned, GROW_PAUSE_MS_MAX, (topic) => this.#grow(topic));
    for (const name of Object.values(names)) this.#repeat(name, movePauseMsMax, (topic) => this.#move(topic));
  }

  async stop(): Promise<void> {
    this.#stopped.resolve(true);
    await Promise.all(this.#loops);
  }

  #repeat(name: string, pauseMsMax: number, act: (topic: TopicRequests) => Promise<void>): void {
    const loop = async () => {
      using topic = new TopicRequests(this.cluster.portsFrom(1), name);
      while (!(await Promise.race([this.#stopped.promise, Bun.sleep(this.random.below(pauseMsMax))]))) {
        await act(topic);
        topic.switchNode();
      }
    };
    this.#loops.push(loop().catch((error: unknown) => void this.problems.push(String(error))));
  }

  async #reshape(topic: TopicRequests): Promise<void> {
    const ids = (await topic.layout()).segments.toSorted((left, right) => (left.lo ?? 0) - (right.lo ?? 0)).map(({ id }) => id);
    const isSplit = this.random.below(SEGMENTS_MAX - 1) >= ids.length - 1;
    const at = this.random.below(ids.length - 1);
    await topic.reshape(isSplit ? { split: this.random.pick(ids) } : { merge: [ids[at] ?? 0, ids[at + 1] ?? 0] });
    this.reshapeCount += 1;
  }

  async #grow(topic: TopicRequests): Promise<void> {
    const partitions = (await topic.layout()).segments.length + 1;
    if (partitions <= PARTITIONS_MAX) await topic.send(settingsRequest(topic.name, { partitions }), 200);
  }

  async #move(topic: TopicRequests): Promise<void> {
    const { id, owner } = this.random.pick((await topic.layout()).segments);
    const toNode = this.random.pick([...this.cluster.nodes.keys()].map((at) => at + 1).filter((nodeId) => nodeId !== owner));
    const body = JSON.stringify({ stream: topic.name, segment: id, toNode });
    const connection = new HttpConnection(this.random.pick(this.cluster.nodes).ports.admin);
    const headers = { "content-type": "application/json" };
    const response = await connection.request({ method: "POST", path: "/admin/transfer", headers, body, timeoutMs: MOVE_REQUEST_MS });
    connection.close();
    if (response?.status === 202) this.moveCount += 1;
    else if (response !== null && !MOVE_REJECTIONS.includes(response.status)) throw new Error(`moving ${body}: ${describe(response)}`);
  }
}
