import { expect, test } from "bun:test";
import { toStoredError } from "../../../src/client/queue/core/stored-error.ts";

test("an error whose class sets no name is stored under the name of that class", () => {
  class CardDeclined extends Error {}
  class Named extends Error {
    override name = "Chosen";
  }
  const errors = [new CardDeclined("no"), new Named("no"), new (class extends Error {})("no"), new Error("no"), { message: "no" }];
  expect(errors.map((error) => toStoredError(error).name)).toEqual(["CardDeclined", "Chosen", "Error", "Error", "Error"]);
});

test("a message that is cut ends with an ellipsis", () => {
  const messages = [2000, 2001].map((length) => toStoredError(new Error("x".repeat(length))).message);
  expect(messages).toEqual(["x".repeat(2000), `${"x".repeat(1999)}…`]);
});
