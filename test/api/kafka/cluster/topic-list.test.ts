import { expect, test } from "bun:test";
import { TopicChoice } from "../../../../src/api/kafka/cluster/topic-choice.ts";
import { RESCANNED_NAMES_MAX, TopicList, type TopicListDeps } from "../../../../src/api/kafka/cluster/topic-list.ts";
import { TopicPatterns } from "../../../../src/api/kafka/groups/topic-patterns.ts";
import { LISTED_TOPICS_MAX } from "../../../../src/api/kafka/limits.ts";
import { Notices } from "../../../../src/api/kafka/notices.ts";
import { WorkQueue } from "../../../../src/lib/async/work-queue.ts";
import { NameIndex } from "../../../../src/metadata/tables/name-index.ts";
import { ManualClock } from "../../../support/manual-clock.ts";

const numbered = (prefix: string, count: number) => Array.from({ length: count }, (_, at) => `${prefix}${at}`);

function choose(room: number, unused: readonly string[], used: readonly string[] = []): string[] {
  const choice = new TopicChoice();
  for (const name of [...unused, ...used].sort()) {
    choice.add(name, used.includes(name) ? used.indexOf(name) : null, { isJobOutput: name.includes("/output/c-") });
  }
  return choice.choose(room);
}

test("job output is left out before any other name", () => {
  const others = [...numbered("/chat/", 90), "/emails", "/emails/output/summary", "/orders"];
  const chosen = choose(100, [...numbered("/emails/output/c-0-0-", 500), ...others]);
  expect(chosen).toHaveLength(100);
  expect(chosen).toContainValues(others);
});

test.each(["/chat/", "/chat-", "/chat", "/app/prod/chat/", "/order"])("a crowd of names that begin with %s displaces no other", (crowd) => {
  const others = ["/app/prod/orders", "/chats/summary", "/customers", "/orders", ...numbered("/topic-", 30)];
  const chosen = choose(100, [...numbered(crowd, 5000), ...others]);
  expect(new Set(chosen).size).toBe(100);
  expect(chosen).toContainValues(others);
});

test("names in use are kept even in a crowd, but leave room for a new topic", () => {
  const used = ["/chat/4998", "/chat/777", "/jobs/output/c-0-0-1"];
  expect(choose(100, numbered("/chat/x", 5000), used)).toContainValues(used);
  expect(choose(100, ["/orders"], numbered("/chat/", 200))).toContain("/orders");
});

test("if more names are marked than fit, the latest marks win, and the others count like names without one", () => {
  const steady = ["/chat/4998", "/chat/777"];
  expect(choose(100, [], ["/orders", ...numbered("/chat/x", 500), ...steady])).toContainValues([...steady, "/orders"]);
});

/** A view of plain streams that counts the names that it lists. */
function brokerWith(names: readonly string[]) {
  const clock = new ManualClock();
  const index = new NameIndex();
  const entries: { readonly name: string; readonly streamId: number; readonly isDeleted: boolean; settings: object }[] = [];
  const state = { listedCount: 0, warnings: [] as unknown[], changed: "", onApplied: () => {} };
  const change = (name: string, exists: boolean) => {
    if (exists) index.add(name, entries.push({ name, streamId: entries.length, isDeleted: false, settings: {} }) - 1);
    else index.remove(name);
    state.changed = name;
    state.onApplied();
  };
  for (const name of names) change(name, true);
  const view = {
    listedStreamCount: names.length,
    changes: () => [{ kind: "topic", name: state.changed }],
    topics: { segmentCount: 0, byName: () => null, byId: () => null, list: () => [] },
    streamByName: (name: string) => entries[index.get(name) ?? -1] ?? null,
    listStreams(prefix: string, after: string | null, limit: number) {
      const found = Array.from(Iterator.from(index.idsFrom(prefix, after)).take(limit), (streamId) => entries[streamId]);
      state.listedCount += found.length;
      return found;
    },
  };
  const deps = {
    clock,
    metadata: {
      view,
      registration: { nodeId: 1, epoch: 1 },
      databaseNowMs: () => 0,
      onApplied: (listener: () => void) => Object.assign(state, { onApplied: listener }),
    },
    queues: { outputs: { prefixes: () => [] } },
    notices: new Notices(clock, { warn: (_message, fields) => state.warnings.push(fields) }),
    work: new WorkQueue({ monotonicMs: () => clock.monotonicMs(), soon: (run) => void setImmediate(run) }),
  } as unknown as TopicListDeps;
  const topicList = new TopicList(deps);
  return { clock, view, state, change, deps, topicList, patterns: new TopicPatterns({ ...deps, topicList }) };
}

test("a list that is cut keeps a topic with a mark, and logs how much it leaves out", async () => {
  const { view, state, topicList } = brokerWith([...numbered("/chat/", LISTED_TOPICS_MAX + 499), "/orders"]);
  const listed = new Set(await topicList.list(null));
  const leftOut = numbered("chat.", LISTED_TOPICS_MAX + 499).find((topic) => !listed.has(topic)) ?? "";
  expect([listed.size, listed.has("orders"), state.warnings]).toEqual([LISTED_TOPICS_MAX, true, [{ listed: 10_000, leftOut: 500 }]]);
  Object.assign(view.streamByName(`/${leftOut.replace(".", "/")}`)?.settings ?? {}, { options: { kafkaUsedUntilMs: 0 } });
  expect(await topicList.list(null)).toContain(leftOut);
});

test("a long scan is not repeated for the next list, which still has a new topic and lacks a deleted one", async () => {
  const { state, change, topicList } = brokerWith([...numbered("/chat/", RESCANNED_NAMES_MAX), "/orders"]);
  expect(await topicList.list(null)).toContain("orders");
  state.listedCount = 0;
  change("/payments", true);
  change("/orders", false);
  const listed = await topicList.list(null);
  expect([listed.includes("payments"), listed.includes("orders"), state.listedCount]).toEqual([true, false, 0]);
});

test("a pattern sees every name, and then follows the changes without another scan", async () => {
  const { clock, state, change, patterns } = brokerWith([...numbered("/chat/", LISTED_TOPICS_MAX + 1), "/orders"]);
  expect(await patterns.match("chat\\.9999|orders.*", null)).toEqual(["/chat/9999", "/orders"]);
  state.listedCount = 0;
  change("/orders/eu", true);
  change("/other", true);
  change("/chat/9999", false);
  await clock.advance(5000);
  expect([await patterns.match("chat\\.9999|orders.*", null), state.listedCount]).toEqual([["/orders", "/orders/eu"], 0]);
});

test("patterns with many matches evict each other from a small cache", async () => {
  const { deps, topicList, state } = brokerWith(numbered("/chat/", 1000));
  const patterns = new TopicPatterns({ ...deps, topicList }, 12_000);
  const isScannedFor = async (pattern: string): Promise<boolean> => {
    state.listedCount = 0;
    expect(await patterns.match(pattern, null)).toHaveLength(1000);
    return state.listedCount > 0;
  };
  const scans: boolean[] = [];
  for (const pattern of ["chat.*", "chat.*", "c.*", "chat.*"]) scans.push(await isScannedFor(pattern));
  expect(scans).toEqual([true, false, true, true]);
});
