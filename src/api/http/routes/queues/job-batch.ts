/** What the batches of steps and of reports share. A batch has no errors for its items: a worker gets those by repeating an item alone. */
import { type Static, type TSchema, Type as t } from "@sinclair/typebox";
import { elementsOf, isPrintOf, memberOf } from "../../../../lib/encoding/json-text.ts";
import { isPicoError } from "../../../../lib/errors.ts";
import { JOB_BATCH_MAX } from "../../../../wire/jobs.ts";
import { Expecting, readValue } from "../../../../wire/schemas/read-value.ts";

export const Alone = t.Object({ status: t.Literal("alone") }, { $id: "JobStepAlone", description: "Repeat this request by itself" });

/** The body of a batch. It accepts any items, and `readBatch` checks each by itself, so that a bad one does not fail the others. */
export function BatchOf<Item extends TSchema>(item: Item, $id: string) {
  const unchecked = Expecting("a request", item, () => true);
  return t.Object({ requests: t.Array(unchecked, { maxItems: JOB_BATCH_MAX }) }, { $id, additionalProperties: false });
}

/** Calls `convert` with each item and its JSON text. The result is null for an item that is invalid, or that `convert` rejects. */
export function readBatch<Item extends TSchema, Request>(
  schema: Item,
  { body, text }: { readonly body: { readonly requests: readonly unknown[] }; readonly text: string },
  convert: (item: Static<Item>, text: string) => Request,
): (Request | null)[] {
  const texts = isPrintOf(body, text) ? body.requests.map((item) => JSON.stringify(item)) : elementsOf(memberOf(text, "requests") ?? "[]");
  return body.requests.map((item, at) => {
    try {
      return convert(readValue(schema, item, "the request"), texts[at] ?? "{}");
    } catch (error) {
      if (isPicoError(error)) return null;
      throw error;
    }
  });
}
