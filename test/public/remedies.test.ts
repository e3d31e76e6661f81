/** The errors that the dashboard shows advise only what can be done in it. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { messageNeedsEdit } from "../../src/services/queues/recovery/message-edits.ts";
import { erasingError, protectedError, protectedQueueError } from "../../src/services/streams/protection.ts";
import { OTHER_SETTINGS_REMEDY } from "../../src/wire/existing-stream.ts";
import { describeAmbiguousEdit } from "../../src/wire/taken-messages.ts";

const load = (path: string) => import(join(import.meta.dir, "../../public/app", path));
const { withDashboardRemedy } = await load("remedies.js");
const { findJsonProblem } = await load("json-problem.js");

const FOR_PROGRAMS = /\?existing|PATCH|\bpico |--\w/;

test.each([
  `stream /a already exists with different settings (ttl); ${OTHER_SETTINGS_REMEDY}`,
  protectedError("/a", "be deleted").message,
  protectedError("/needs quotes", "be trimmed").message,
  protectedQueueError("mail", "be purged").message,
  erasingError("/a").message,
  messageNeedsEdit("ref").message,
  describeAmbiguousEdit(2),
])("the problem stays and the remedy is replaced in: %s", (message) => {
  const shown = withDashboardRemedy(message);
  expect(message).toMatch(FOR_PROGRAMS);
  expect(shown).not.toMatch(FOR_PROGRAMS);
  expect(shown).toStartWith(message.slice(0, message.indexOf(";")));
});

test("invalid JSON is reported without the parser's words", () => {
  expect(['{"a": 1}', "{a: 1}", ""].map(findJsonProblem)).toEqual([null, "is not JSON", "is not JSON"]);
});
