/**
 * Sends through the real client. Each send has a new client, as in a serverless function. A send can lose its response: the job is then
 * stored, other steps run, and only the step `resend` lets the client notice the loss and repeat its request.
 */
import { PicoClient } from "../../../../src/client/pico-client.ts";
import { expectEqual } from "./difference.ts";

/** A stream recognizes a repeated request for two minutes. A step that starts before this time ends within them. */
const RESEND_AFTER_MS = 60_000;
/** Long enough that no client repeats a request before its `resend`. */
const TIMEOUT_MS = 600_000;

export class Senders {
  /** The sends whose responses are lost, and that have not been repeated yet. Oldest first. */
  waiting = [];

  constructor(
    private readonly node,
    private readonly world,
  ) {}

  async send(name, options, losesResponse) {
    const { node, world } = this;
    const stored = Promise.withResolvers();
    const connection = Promise.withResolvers();
    let isNextLost = losesResponse;
    const fetch = async (url, init) => {
      const response = await node.fetch(url, init);
      if (!isNextLost || init.method !== "POST" || !response.ok) return response;
      isNextLost = false;
      stored.resolve();
      return connection.promise;
    };
    // A client chooses its producer id at random. With a constant, each client takes the id from the one before.
    const seams = { fetch, clock: node.clock, random: { fraction: () => 0.5 } };
    const client = new PicoClient({ url: "http://127.0.0.1", timeoutMs: TIMEOUT_MS, seams });
    const ref = client.queue("jobs").send(new TextEncoder().encode(name), options);
    await node.finish(Promise.race([ref, stored.promise]));
    await world.observe();
    const job = world.queues.get("jobs").jobs.find((job) => job.name === name);
    if (losesResponse) this.waiting.push({ job, ref, connection });
    else expectEqual("a send returns its job's reference", name, await ref, job?.ref);
  }

  get isResendDue() {
    return this.waiting.some(({ job }) => this.world.nowMs - job.origin.timestamp > RESEND_AFTER_MS);
  }

  async resend() {
    for (const { job, ref, connection } of this.waiting.splice(0)) {
      connection.reject(new TypeError("the connection was reset"));
      const returned = await this.node.finish(ref);
      // This fails if the job has been stored again, because no such record is expected.
      await this.world.observe();
      expectEqual("a repeated send returns its job's reference", job.name, returned, job.ref);
    }
  }
}
