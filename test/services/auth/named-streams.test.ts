/** A setting must not give a token an effect that it could not have by a request of its own. */
import { afterAll, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import type { StreamMatcher } from "../../../src/domain/auth/scope.ts";
import { Files } from "../../../src/services/export/files.ts";
import { Caller, REQUIRES_TOKENS } from "../../docs/permissions/caller.ts";
import { MemoryNode } from "../../support/memory-node.ts";

setDefaultTimeout(120_000);

const node = await MemoryNode.start(REQUIRES_TOKENS);
const root = Caller.root(node);
let issuedCount = 0;

afterAll(() => node[Symbol.asyncDispose]());

function holderOf(...streams: StreamMatcher[]): Promise<Caller> {
  return root.issue(`holder${++issuedCount}`, { streams, audiences: ["pico"] });
}

test.each(["deadLetters", "finishedJobs"])("%s creates a stream only for a token that may create it", async (setting) => {
  const queue = `/_sys/queues/${setting}`;
  const target = `/log/${setting}`;
  const holder = await holderOf({ prefix: `/${setting}`, ops: ["read", "create"] }, { prefix: "/log/", ops: ["append"] });
  await expect(holder.http("PUT", queue, { [setting]: target })).rejects.toThrow("does not allow the operation create on the stream");
  await expect(root.http("HEAD", target)).rejects.toThrow("status 404");
  await root.http("PUT", target);
  expect(await holder.http("PUT", queue, { [setting]: target })).toMatchObject({ [setting]: target });
});

test("finishedJobs copies results only for a token that may view them", async () => {
  await root.http("PUT", "/_sys/queues/reports");
  const chooseWith = async (ops: NonNullable<StreamMatcher["ops"]>) => {
    const holder = await holderOf(
      { exact: "/reports", ops: ["read", "create"] },
      { prefix: "/reports/output/", ops },
      { exact: "/own", ops: ["create", "append", "view"] },
    );
    return holder.http("PATCH", "/_sys/queues/reports", { finishedJobs: "/own" });
  };
  await expect(chooseWith(["append"])).rejects.toThrow("does not allow the operation view on the prefix");
  expect(await chooseWith(["view"])).toMatchObject({ finishedJobs: "/own" });
});

test.each([
  ["stream", {}],
  ["topic", { "pico-partitions": "2" }],
])("a PUT turns on the files of an older %s only with the rights to change its settings", async (kind, shape) => {
  const creator = await holderOf({ prefix: "/", ops: ["create"] });
  const putWith = (caller: Caller, name: string) => caller.http("PUT", name, undefined, { ...shape, "pico-files": "jsonl" });
  const formatOf = async (name: string) => (await root.http("GET", `/_streams${name}`)).files ?? null;
  const [recent, old] = [`/recent-${kind}`, `/old-${kind}`];
  for (const name of [recent, old]) await root.http("PUT", name, undefined, shape);
  await putWith(creator, recent);
  expect(await formatOf(recent)).toBe("jsonl");

  using _age = spyOn(Files.prototype, "ageMsOf").mockReturnValue(3_600_000);
  await expect(putWith(creator, old)).rejects.toThrow("does not allow the operation trim");
  expect(await formatOf(old)).toBeNull();
  await putWith(await holderOf({ prefix: "/", ops: ["create", "trim"] }), old);
  await putWith(creator, old);
  expect(await formatOf(old)).toBe("jsonl");
});
