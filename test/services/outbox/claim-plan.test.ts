import { expect, test } from "bun:test";
import type { OutboxRow } from "../../../src/io/sql/outbox/outbox-database.ts";
import type { View } from "../../../src/metadata/state/view.ts";
import { planClaim } from "../../../src/services/outbox/claim-plan.ts";

const ROW = {
  id: "1",
  stream: "/a",
  key: null,
  body: null,
  headers: '{"pico-message-id": "a"}',
  sizeBytes: 1,
  createdAtMs: 5,
} as OutboxRow;

test("a batch with ids has creation times", () => {
  const view = { topics: { byName: () => null }, streamByName: () => null } as unknown as View;
  const [attempt] = planClaim([ROW], { view, epoch: 1, requestBytesMax: 1000, problemOf: () => null }).attempts;
  expect(attempt?.batch.hasCreationTimes).toBe(true);
  expect(attempt?.rows[0]?.record.headers.map(({ name }) => name)).toEqual(["pico-message-id", "pico-created-at"]);
});
