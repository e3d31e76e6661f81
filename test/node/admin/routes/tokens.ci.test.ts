import { expect, test } from "bun:test";
import { mapConcurrently } from "../../../../src/lib/async/map-concurrently.ts";
import { AUTH, issue, ok, READ_WRITE, ROOT, send } from "../../../services/auth/secure-cluster.ts";
import { MemoryNode } from "../../../support/memory-node.ts";

test("a long list of tokens is streamed, with the same content as a short one", async () => {
  await using node = await MemoryNode.start({ auth: AUTH });
  const issueOne = (id: string): Promise<string> => issue(node, { ...READ_WRITE, streams: [{ prefix: "/chat/" }] }, id);
  await issueOne("first");
  const short = await ok(ROOT, `${node.admin}/admin/tokens`);
  const ids = Array.from({ length: 1050 }, (_, at) => `user-${1000 + at}`);
  await mapConcurrently(ids, 128, issueOne);

  const response = await send(ROOT, `${node.admin}/admin/tokens`);
  expect(response.headers.get("content-type")).toBe("application/json");
  expect(response.headers.get("transfer-encoding")).toBe("chunked");
  const long = await response.json();
  expect(long.count).toBe(short.count + ids.length);
  expect(long.tokens[0]).toEqual(short.tokens[0]);
  expect(long.tokens.slice(short.count).map(({ id }: { id: string }) => id)).toEqual(ids);
}, 120_000);
