/** When the dashboard asks before it redrives a dead child. */
import { expect, test } from "bun:test";
import { join } from "node:path";

const { describeLateRedrive } = await import(join(import.meta.dir, "../../public/app/queue/job/late-redrive.js"));

const FAILED = { name: "charge", failed: true, final: false };

test.each([
  ["has ended", { state: "done", outcome: "succeeded" }, [], "already ended (succeeded)"],
  ["is not found", { state: "done", absence: "not found" }, [], "no longer knows"],
  ["has gone on", { state: "dead" }, [{ ...FAILED, final: true }], 'gone on without the result of its call "charge"'],
  ["runs after the death", { state: "leased" }, [FAILED], "may be acting on the failure"],
])("a redrive needs a confirmation if the parent %s", (_case, parent, calls, reason) => {
  expect(describeLateRedrive(parent, calls)).toContain(reason);
});

test.each([
  ["has died of the child's death", "dead", [FAILED]],
  ["runs while it still waits for another child of the call", "leased", [{ ...FAILED, failed: false }]],
  ["has not stored its call yet", "leased", []],
])("a redrive needs no confirmation if the parent %s", (_case, state, calls) => {
  expect(describeLateRedrive({ state }, calls)).toBeNull();
});
