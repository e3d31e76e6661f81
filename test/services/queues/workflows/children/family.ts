/** A queue of parents and a queue of their children, with the requests of a worker that has no client library. */
import { eventually } from "../../../../support/eventually.ts";
import { HOUR_MS, PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { JobRequests } from "../../job-requests.ts";
import { countJobsWithSteps } from "../../stored-steps.ts";

export const UPKEEP_MS = 11_000;
const SETTINGS = { leaseMs: HOUR_MS };

export interface Delivered {
  readonly ref: string;
  readonly receipt: string;
}

export class Family {
  constructor(
    readonly cluster: PayloadCluster,
    public parents: JobRequests,
    public children: JobRequests,
  ) {}

  static async create(cluster = new PayloadCluster(), childNodeId = 1): Promise<Family> {
    const parents = await JobRequests.create(cluster, SETTINGS);
    const children = new JobRequests(cluster, childNodeId === 1 ? parents.node : await cluster.start(childNodeId), "children");
    await children.call("PUT", "", SETTINGS);
    return new Family(cluster, parents, children);
  }

  /** Kills the node of the parents, and starts it again. */
  async restart(): Promise<void> {
    const isShared = this.children.node === this.parents.node;
    this.parents = await this.parents.restart();
    if (isShared) this.children = new JobRequests(this.cluster, this.parents.node, "children");
  }

  async startParent(): Promise<Delivered> {
    await this.parents.post();
    return this.parents.receiveOne();
  }

  sendChild(parent: Delivered, options: object = {}): Promise<string> {
    return this.children.post({ output: true, headers: [{ name: "pico-parent", value: parent.ref }], ...options });
  }

  callOf(refs: readonly string[], name = "work") {
    return { type: "call", name, value: { queue: this.children.name, refs } };
  }

  exchange({ ref, receipt }: Delivered, from: number, step?: object) {
    return this.parents.call("POST", `/messages/${ref}/steps`, { receipt, from, step });
  }

  /** Stores a record after all others. */
  async store(parent: Delivered, step: object): Promise<void> {
    let response = await this.exchange(parent, 0, step);
    while (!response.stored && response.status === "running") response = await this.exchange(parent, response.next, step);
  }

  async sleep({ receipt }: Delivered): Promise<void> {
    await this.parents.settle({ snooze: [{ receipt, delayMs: 720 * HOUR_MS }] });
  }

  /** Starts a parent that calls one child for each of these options, and is still leased. */
  async calling(options: readonly object[] = [{}]): Promise<Delivered & { readonly refs: string[] }> {
    const parent = await this.startParent();
    const refs: string[] = [];
    for (const each of options) refs.push(await this.sendChild(parent, each));
    await this.store(parent, this.callOf(refs));
    return { ...parent, refs };
  }

  async waiting(options?: readonly object[]): Promise<Delivered & { readonly refs: string[] }> {
    const parent = await this.calling(options);
    await this.sleep(parent);
    return parent;
  }

  /** Finishes the running child, or else the next one. */
  async finishChild(result: unknown, running?: Delivered): Promise<void> {
    const { ref, receipt } = running ?? (await this.children.receiveOne());
    await this.children.call("POST", `/messages/${ref}/output`, { receipt, result });
    await this.children.settle({ ack: [receipt] });
  }

  async endsOf({ ref }: Delivered): Promise<object[]> {
    const { steps } = await this.parents.call("GET", `/messages/${ref}/steps`);
    const values = steps.filter(({ type }) => type === "ended").map(({ value }) => value);
    return values.sort((left, right) => left.index - right.index).map(({ end }) => end);
  }

  /** Waits until the parent is ready, and returns its ends. Like the next two, it does not advance the clock. */
  async woken(parent: Delivered): Promise<object[]> {
    await eventually(async () => (await this.parents.job(parent.ref)).state === "ready");
    return this.endsOf(parent);
  }

  async untilOpen({ ref }: Delivered, count: number): Promise<void> {
    await eventually(async () => (await this.parents.job(ref)).children.open === count);
  }

  /** Waits until this many jobs still have steps. The children of the others have been cancelled by then. */
  async untilCleaned(count = 0): Promise<void> {
    await eventually(async () => (await countJobsWithSteps(this.parents.node)) === count);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.cluster[Symbol.asyncDispose]();
  }
}
