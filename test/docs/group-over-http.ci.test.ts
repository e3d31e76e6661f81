/** A consumer that follows "Write a consumer" in the guide to groups, with nothing but `fetch`. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { PicoClient } from "../../src/client/index.ts";
import { type ServingNode, serveNode } from "../support/command.ts";
import { eventually } from "../support/eventually.ts";
import { makeTemporaryFolder, type TemporaryFolder } from "../support/temporary-folder.ts";

const TEST_MS_MAX = 60_000;
const KEYS = ["ada", "bob", "cy", "dee", "eve", "flo"];

let folder: TemporaryFolder;
let node: ServingNode;

beforeAll(async () => {
  folder = await makeTemporaryFolder();
  node = await serveNode(folder.path);
}, TEST_MS_MAX);

afterAll(async () => {
  await node.stop();
  await folder[Symbol.asyncDispose]();
}, TEST_MS_MAX);

class Consumer {
  readonly records: { key: string; body: string }[] = [];
  memberId: string | undefined;
  #generation = 0;
  /** Null if the member has to join. */
  #units: { unit: string; position: number | null }[] | null = null;

  constructor(
    private readonly group: string,
    private readonly name: string,
  ) {}

  /** Reads and commits a page of each unit, and sends a heartbeat. */
  async poll() {
    this.#units ??= await this.#join();
    for (const held of this.#units) {
      const { position } = held;
      const page = await fetch(this.#urlOf(held.unit, position));
      if (page.status === 410) {
        expect((await page.json()).error).toBe("offset_gone");
        held.position = Number(page.headers.get("Pico-Start-Seq"));
        continue;
      }
      expect(page.status).toBe(200);
      const records = await page.json();
      this.records.push(...records);
      held.position = Number(page.headers.get("Pico-Next-Seq"));
      if (records.length === 0 && page.headers.get("Pico-Closed") !== "true") continue;
      const offsets = { [held.unit]: { position: held.position } };
      const commit = await this.#send("PUT", "offsets", { memberId: this.memberId, generation: this.#generation, offsets });
      if (!commit.ok) return this.#recover(commit);
    }
    const heartbeat = await this.#send("POST", `members/${this.memberId}/heartbeat`, { generation: this.#generation });
    if (heartbeat.status !== 204) await this.#recover(heartbeat);
  }

  async pollUntil(count: number) {
    await eventually(`the consumer has ${count} records`, () => this.poll().then(() => this.records.length >= count));
  }

  async leave() {
    expect((await this.#send("DELETE", `members/${this.memberId}`)).status).toBe(204);
  }

  async #join() {
    const joined = await (await this.#send("POST", "members", { subscription: [this.name], memberId: this.memberId })).json();
    this.memberId = joined.memberId;
    this.#generation = joined.generation;
    return joined.units as { unit: string; position: number | null }[];
  }

  async #recover(response: Response) {
    const { error } = await response.json();
    expect(["rebalance_in_progress", "illegal_generation", "conflict", "unknown_member"]).toContain(error);
    if (error === "unknown_member") this.memberId = undefined;
    this.#units = null;
  }

  #urlOf(unit: string, position: number | null) {
    const [name = "", query] = unit.split("?");
    const parameters = new URLSearchParams(query);
    if (position !== null) parameters.set("seq", String(position));
    return `${node.picoUrl}${name.split("/").map(encodeURIComponent).join("/")}?${parameters}`;
  }

  #send(method: string, path: string, body?: object) {
    return fetch(`${node.picoUrl}/_groups/${this.group}/${path}`, { method, body: JSON.stringify(body) });
  }
}

test(
  "the consumer gets each key's records once and in order, through splits, a merge and a successor",
  async () => {
    const topic = new PicoClient({ url: node.picoUrl }).topic("/web clicks #1");
    await topic.create({ segments: { min: 1, max: 8 } });
    const appendToAllKeys = (body: string) => topic.append(KEYS.map((key) => ({ key, body })));
    const first = new Consumer("billing", topic.name);
    await appendToAllKeys("1");
    await first.pollUntil(KEYS.length);

    // Segment 0 ends where the member has already committed, and segment 1 is sealed without a record.
    await topic.split(0);
    await topic.split(1);
    await appendToAllKeys("2");
    await topic.merge(3, 4);
    await appendToAllKeys("3");
    await first.pollUntil(3 * KEYS.length);
    await first.leave();

    await appendToAllKeys("4");
    const second = new Consumer("billing", topic.name);
    await second.pollUntil(KEYS.length);
    const records = [...first.records, ...second.records];
    const bodiesOf = (key: string) => records.filter((record) => record.key === key).map(({ body }) => body);
    expect(KEYS.map(bodiesOf)).toEqual(KEYS.map(() => ["1", "2", "3", "4"]));
  },
  TEST_MS_MAX,
);

test(
  "the consumer goes on after a trim, and after its session has ended",
  async () => {
    const stream = new PicoClient({ url: node.picoUrl }).stream("/logs");
    await stream.create();
    for (const body of ["trimmed", "kept"]) await stream.append(body);
    await stream.trim(1);
    const consumer = new Consumer("archive", stream.name);
    await consumer.pollUntil(1);

    const { memberId } = consumer;
    await consumer.leave();
    await eventually("the consumer has joined again", () => consumer.poll().then(() => ![undefined, memberId].includes(consumer.memberId)));
    await stream.append("later");
    await consumer.pollUntil(2);
    expect(consumer.records.map(({ body }) => body)).toEqual(["kept", "later"]);
  },
  TEST_MS_MAX,
);
