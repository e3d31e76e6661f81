/**
 * Readers that follow a whole topic from its start, and keep changing nodes with their position. Each returns once it is up to date
 * with a request that it sent after `stopping` aborted.
 */
import { PicoClient } from "../../../../src/client/index.ts";
import type { SeededRandom } from "../../../support/seeded-random.ts";
import type { Ledger } from "./ledger.ts";
import { CLIENT_OPTIONS } from "./producers.ts";
import type { ReadCheck } from "./read-check.ts";
import { type Page, TopicRequests } from "./topic-requests.ts";

/** How long a live connection is used. */
const CONNECTION_MS = 1500;
const PAUSE_MS = 20;
const PAGE_RECORDS = [7, 300, 5000];
/** The time that a reader has to catch up after the producers have stopped. */
const CATCH_UP_MS_MAX = 120_000;

export interface ReaderDeps {
  readonly ports: readonly number[];
  readonly name: string;
  readonly ledger: Ledger;
  readonly check: ReadCheck;
  /** Whether a page that is up to date must have everything that was acknowledged before the request. */
  readonly isFresh: boolean;
  readonly random: SeededRandom;
  readonly stopping: AbortSignal;
}

export async function readByLongPoll({ ports, name, ledger, check, isFresh, random, stopping }: ReaderDeps): Promise<void> {
  using topic = new TopicRequests(ports, name);
  for (let page: Page | null = null; ; ) {
    const [isLast, acknowledged] = [stopping.aborted, ledger.snapshot()];
    page = await topic.read(page?.position ?? null, `count=${random.pick(PAGE_RECORDS)}${isLast ? "" : "&live=long-poll"}`);
    check.accept(page.records);
    if (page.isUpToDate && isFresh) check.requireAll(acknowledged);
    if (page.isUpToDate && isLast) return;
    topic.switchNode();
    if (page.isUpToDate) await Bun.sleep(PAUSE_MS);
  }
}

/** Resumes from the id of the last complete event, as a browser does. */
export async function readByEvents(deps: ReaderDeps): Promise<void> {
  let lastId: string | null = null;
  await connectRepeatedly(deps, async (url, signal, isLast) => {
    const headers = lastId === null ? {} : { "last-event-id": lastId };
    const response = await fetch(`${url}${deps.name}?live=sse`, { headers, signal }).catch(() => null);
    if (response === null || response.status === 503) return false;
    // The last id is at the end of the closed topic.
    if (response.status === 204) return true;
    if (response.status !== 200) throw new Error(`an event stream returned ${response.status} ${await response.text()}`);
    for await (const { event, id, data } of eventsOf(response)) {
      if (event === "data") deps.check.accept(JSON.parse(data));
      lastId = id ?? lastId;
      if (isLast && event === "control" && JSON.parse(data).up_to_date === true) return true;
    }
    return false;
  });
}

export async function readWithClient(deps: ReaderDeps): Promise<void> {
  let from = "start";
  await connectRepeatedly(deps, async (url, signal, isLast) => {
    const topic = new PicoClient({ url, ...CLIENT_OPTIONS }).topic(deps.name);
    try {
      for await (const page of topic.follow({ from, live: deps.random.pick(["sse", "long-poll"] as const), signal })) {
        deps.check.accept(page.records.map((record) => ({ key: Buffer.from(record.key ?? []).toString(), body: record.text() })));
        from = page.next;
        if (isLast && page.isUpToDate) return true;
      }
    } catch (error) {
      if (error !== signal.reason) throw error;
    }
    return false;
  });
}

/** Calls `connect` with one random node after another, until it returns true. */
async function connectRepeatedly(
  { ports, random, stopping }: ReaderDeps,
  connect: (url: string, signal: AbortSignal, isLast: boolean) => Promise<boolean>,
): Promise<void> {
  let giveUpAtMs = Number.POSITIVE_INFINITY;
  for (let isDone = false; !isDone; await Bun.sleep(PAUSE_MS)) {
    const isLast = stopping.aborted;
    if (isLast) giveUpAtMs = Math.min(giveUpAtMs, performance.now() + CATCH_UP_MS_MAX);
    if (performance.now() > giveUpAtMs) throw new Error(`the reader was not up to date after ${CATCH_UP_MS_MAX} ms`);
    const connection = new AbortController();
    const timer = setTimeout(() => connection.abort(), isLast ? CATCH_UP_MS_MAX : CONNECTION_MS);
    try {
      isDone = await connect(`http://127.0.0.1:${random.pick(ports)}`, connection.signal, isLast);
    } finally {
      clearTimeout(timer);
      connection.abort();
    }
  }
}

/** Yields complete events until the response ends or breaks. The server puts an event's JSON on one line. */
async function* eventsOf({ body }: Response): AsyncGenerator<{ event: string | undefined; id: string | undefined; data: string }> {
  const reader = body?.getReader();
  const decoder = new TextDecoder();
  for (let rest = ""; ; ) {
    const chunk = await reader?.read().catch(() => null);
    if (chunk?.value === undefined) return;
    const blocks = (rest + decoder.decode(chunk.value, { stream: true })).split("\n\n");
    rest = blocks.pop() ?? "";
    for (const block of blocks) {
      const field = (name: string) => new RegExp(`^${name}: ?(.*)$`, "m").exec(block)?.[1];
      yield { event: field("event"), id: field("id"), data: field("data") ?? "" };
    }
  }
}
