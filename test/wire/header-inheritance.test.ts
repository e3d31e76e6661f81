import { expect, test } from "bun:test";
import { isUserHeader } from "../../src/wire/header-inheritance.ts";
import { JOB_HEADERS, MOVE_HEADERS } from "../../src/wire/jobs.ts";
import { DEAD_LETTER_HEADERS, MESSAGE_HEADERS, TICK_HEADERS } from "../../src/wire/queue-settings.ts";

test("every header of a queue has a row in the table of inheritance", () => {
  const names = [JOB_HEADERS, MOVE_HEADERS, DEAD_LETTER_HEADERS, MESSAGE_HEADERS, TICK_HEADERS].flatMap(Object.values);
  expect([...names, "tenant"].filter(isUserHeader)).toEqual(["tenant"]);
});
