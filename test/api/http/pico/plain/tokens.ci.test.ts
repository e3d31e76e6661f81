/** Appends of lines with a token, through a node that does not own the stream. */
import { expect, test } from "bun:test";
import { SUBJECT_HEADER } from "../../../../../src/domain/auth/subject-header.ts";
import { ok, ROOT, sign, startSecureCluster, statusOf } from "../../../../services/auth/secure-cluster.ts";
import { JSON_TYPE, LINES_TYPE } from "./requests.ts";

test("forwarded lines need the right to append, and each gets the token's subject", async () => {
  await using cluster = await startSecureCluster();
  const { redirecting, forwarding: owner } = cluster;
  await ok(ROOT, `${owner.pico}/logs`, { method: "PUT", headers: JSON_TYPE });
  const tokenFor = (op: string) => sign(owner, ROOT, { streams: [{ exact: "/logs" }], ops: [op], subject: "agent-7" });
  const append = { method: "POST", headers: LINES_TYPE, body: "1\n2\n", redirect: "manual" } as const;
  expect(await statusOf(await tokenFor("read"), `${redirecting.pico}/logs`, append)).toBe(403);
  expect(await statusOf(await tokenFor("append"), `${redirecting.pico}/logs`, append)).toBe(200);
  const headers = [{ name: SUBJECT_HEADER, value: "agent-7" }];
  expect(await ok(ROOT, `${owner.pico}/logs?seq=0`)).toMatchObject([
    { body: "1", headers },
    { body: "2", headers },
  ]);
}, 120_000);
