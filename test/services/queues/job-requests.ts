/** The requests about single jobs, as a program without a client library sends them. */
import type { PayloadCluster } from "../payloads/payload-cluster.ts";
import { QueueRequests, receiptsOf } from "./queue-requests.ts";

export class JobRequests extends QueueRequests {
  static async create(cluster: PayloadCluster, settings: object = {}): Promise<JobRequests> {
    const queue = new JobRequests(cluster, await cluster.start());
    await queue.call("PUT", "", settings);
    return queue;
  }

  /** Kills the node and starts it again. */
  async restart(): Promise<JobRequests> {
    return new JobRequests(this.cluster, await this.cluster.start(), this.name, this.source);
  }

  /** Returns the job's reference. */
  async post(job: object = {}): Promise<string> {
    return (await this.call("POST", "/messages", { body: "a", ...job })).ref;
  }

  job(ref: string) {
    return this.call("GET", `/messages/${ref}`);
  }

  /** Returns the reference of the job that has the id, or null. */
  async refOf(id: string): Promise<string | null> {
    return (await this.call("GET", `/ref?id=${encodeURIComponent(id)}`)).ref;
  }

  /** Returns the outcome of a job that is done, and otherwise its state. */
  async fates(...refs: string[]): Promise<string[]> {
    const jobs = await Promise.all(refs.map((ref) => this.job(ref)));
    return jobs.map(({ state, outcome }) => outcome ?? state);
  }

  cancel(ref: string) {
    return this.call("DELETE", `/messages/${ref}`);
  }

  async refsReceived(): Promise<string[]> {
    return (await this.receive({ max: 1000 })).map(({ ref }) => ref);
  }

  async ackAll(): Promise<void> {
    await this.settle({ ack: receiptsOf(await this.receive({ max: 1000 })) });
  }

  async rejectAll(): Promise<void> {
    await this.settle({ reject: (await this.receive({ max: 1000 })).map(({ receipt }) => ({ receipt, error: "bad" })) });
  }

  /** Returns the references of the remembered ends, from all pages. */
  async history(limit = 100): Promise<string[]> {
    const refs = [];
    for (let cursor = ""; cursor !== undefined; ) {
      const { messages, next } = await this.call("GET", `/messages?state=done&limit=${limit}&cursor=${cursor}`);
      refs.push(...messages.map(({ ref }) => ref));
      cursor = next;
    }
    return refs;
  }

  async openOutput(ref: string): Promise<string> {
    return (await this.call("PUT", `/messages/${ref}/output`)).stream;
  }

  /** Reads a stream as a page does, which does not involve the queue. */
  async eventsOf(stream: string) {
    return (await this.node.records(stream)).map(({ body }) => JSON.parse(body));
  }
}
