import { expect, test } from "bun:test";
import { Scene } from "./step-scene.ts";

test.each([
  ["an object for the function", (ship) => [ship, { id: 7 }]],
  ["a text for the function", (ship) => [ship, "order 7"]],
  ["a number for the function", (ship) => [ship, 7]],
  ["options before the function", (ship) => [{ attemptsMax: 3 }, ship]],
])("a step with %s makes a dead letter, and reaches no catch", async (_what, argumentsFor) => {
  await using scene = await Scene.withJob();
  const handler = (job) => job.step("ship", ...argumentsFor(scene.does("ship"))).catch(scene.does("catch"));
  expect([await scene.deliver(handler), scene.ran]).toEqual(["dead", []]);
});
