/** An application with every kind of reader: a group, a queue, a subscription and exported files on `/s`, and a table on `/t`. */
import { readRecords } from "../../../../../src/services/export/formats/parquet-input.ts";
import { findTable } from "../../../../../src/services/export/table-lookup.ts";
import { subscriptionStreamName } from "../../../../../src/services/subscriptions/subscription-service.ts";
import { bodiesOf, record } from "../../../../support/test-node.ts";

const NEVER = new AbortController().signal;
const SUBSCRIPTION = { root: "", id: "follower" };
const LEASE_MS = 3_600_000;

const textOf = (bytes) => Buffer.from(bytes ?? []).toString();

export class Application {
  constructor(readonly cluster) {}

  /** Each stream belongs to the node that creates it. */
  async create({ records, readers, letters }) {
    const { world } = this.cluster;
    await this.createStream(records, "/s");
    await this.createStream(records, "/t");
    await this.createStream(letters, "/s/dead");
    await this.createStream(readers, "/wakes");
    await world.request(() => records.files.configure("/s", { format: "jsonl" }));
    await world.request(() => records.files.configure("/t", { format: "iceberg" }));
    await world.request(() => readers.queues.create("s", { leaseMs: LEASE_MS, trim: false }));
    await world.request(() => readers.groups.commit("g", [{ unit: "/s", streamId: null, position: 0, metadata: "" }], null));
    const delivery = { type: "pull-wake", wakeStream: "/wakes" };
    const config = { ...SUBSCRIPTION, delivery, pattern: null, streams: ["/s"], leaseTtlMs: 60_000, description: null };
    await world.request(() => readers.subscriptions.create(config, null));
  }

  createStream(node, name, settings = {}) {
    const request = { name, contentType: "text/plain", ttlSeconds: null, expiresAtMs: null, isClosed: false, fork: null, records: [] };
    return this.cluster.world.request(() => node.streams.create({ ...request, ...settings }));
  }

  /** Sends a request to the owner of a stream. */
  at(name, send) {
    return this.cluster.world.request(() => send(this.cluster.ownerOf(name)));
  }

  /** Appends to both streams, and returns the offset in `/s`. */
  async append(body) {
    await this.appendTo("/t", body);
    return this.appendTo("/s", body);
  }

  async appendTo(name, body) {
    return (await this.at(name, (node) => node.cluster.append(name, [record(body)]))).offset;
  }

  async read(name, from = "start") {
    return bodiesOf(await this.at(name, ({ streams }) => streams.read({ name, from, recordsMax: 0, bytesMax: 1_000_000 })));
  }

  /** Returns the receipt of each job that is ready, by its body. */
  async receive() {
    const { messages } = await this.at("queue s", ({ queues }) => queues.receive("s", { max: 100, waitMs: 0, leaseMs: null }, NEVER));
    return new Map(messages.map(({ record, receipt }) => [textOf(record.body), receipt]));
  }

  ack(receipt) {
    return this.at("queue s", ({ queues }) => queues.settle("s", { ack: [receipt] }));
  }

  async reject(receipt) {
    await this.at("queue s", ({ queues }) => queues.settle("s", { reject: [{ receipt }] }));
    await this.describeQueue();
  }

  describeQueue() {
    return this.at("queue s", ({ queues }) => queues.describe("s"));
  }

  async deadLetters() {
    const { messages } = await this.at("queue s", ({ queues }) => queues.deadLetters("s", null, 100));
    return messages.map(({ record }) => textOf(record.body));
  }

  commit(position) {
    return this.at("group g", ({ groups }) => groups.commit("g", [{ unit: "/s", streamId: null, position, metadata: "" }], null));
  }

  /** A group without a commit starts at the beginning. */
  async groupPosition() {
    return (await this.at("group g", ({ groups }) => groups.offsets("g", []))).get("/s")?.position ?? 0;
  }

  async acknowledgeWake(position) {
    const name = subscriptionStreamName(SUBSCRIPTION);
    await this.cluster.world.clock.advance(1000);
    const offer = await this.at(name, ({ subscriptions }) => subscriptions.claim(SUBSCRIPTION, "worker"));
    await this.at(name, ({ subscriptions }) => subscriptions.acknowledge(SUBSCRIPTION, offer, [{ unit: "/s", position }], true));
  }

  async subscriptionPosition() {
    const { links } = await this.at(subscriptionStreamName(SUBSCRIPTION), ({ subscriptions }) => subscriptions.describe(SUBSCRIPTION));
    return links[0].position;
  }

  flush(name) {
    return this.at(name, ({ files }) => files.flush(name, NEVER));
  }

  /** Returns the bodies in the plain files of `/s`. */
  async exported() {
    const { files } = this.cluster;
    const texts = await Promise.all((await files.keys("s/")).map(async (key) => textOf(await files.read(key))));
    return texts.flatMap((text) => text.trimEnd().split("\n")).map((line) => JSON.parse(line).value);
  }

  /** Reads the table as a query does that has only its location. */
  async tableRows() {
    const { metadata } = this.cluster.running[0];
    const { directory } = findTable(metadata, this.cluster.files, metadata.view.streamByName("/t").streamId);
    const version = Number(textOf(await directory.store.read(`${directory.key}/metadata/version-hint.text`)));
    const rows = [];
    for (const manifest of await directory.readManifests((await directory.readVersion(version)).snapshots.at(-1))) {
      for (const { status, file } of await directory.readEntries(manifest)) {
        if (status !== "deleted") for await (const records of readRecords(await directory.read(file.url))) rows.push(...records);
      }
    }
    return rows.sort((left, right) => left.offset - right.offset).map(({ body }) => textOf(body));
  }
}
