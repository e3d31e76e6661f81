/** A registry with contexts assigns each id once in every context, and tells them apart by the subject. */
import { expect, test } from "bun:test";
import type { RegistryConnection } from "../../../src/io/registry-connection.ts";
import { type EncodedRecord, RecordDecoder } from "../../../src/services/schemas/record-decoder.ts";
import { Schemas } from "../../../src/services/schemas/schemas.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { avroRecord, framed, guidOf } from "./fake-registry.ts";

interface Entry {
  /** Such as `:.pay:`, or empty for the default context. */
  readonly context: string;
  readonly subject: string;
  readonly id: number;
  readonly schema: object;
  readonly references?: readonly object[];
}

const referTo = (subject: string) => [{ name: subject, subject, version: 1 }];
const ENTRIES: readonly Entry[] = [
  { context: "", subject: "users-value", id: 1, schema: avroRecord("User", { user_id: "long" }) },
  { context: ":.pay:", subject: "shop.payments-value", id: 1, schema: avroRecord("Payment", { cents: "long" }) },
  { context: ":.keys:", subject: "shop.payments-key", id: 1, schema: avroRecord("Key", { account: "long" }) },
  { context: "", subject: "money", id: 2, schema: avroRecord("Money", { dollars: "long" }) },
  { context: "", subject: "unit", id: 3, schema: avroRecord("Unit", { feet: "long" }) },
  { context: ":.pay:", subject: "unit", id: 2, schema: avroRecord("Unit", { cents: "long" }) },
  { context: ":.pay:", subject: "money", id: 3, schema: avroRecord("Money", { unit: "Unit" }), references: referTo("unit") },
  { context: ":.pay:", subject: "refunds-value", id: 4, schema: avroRecord("Refund", { money: "Money" }), references: referTo("money") },
];

interface Behaviour {
  /** The response to an id with a subject that does not have it. Without one, the default context is used. */
  readonly otherSubjectStatus?: 403 | 404;
  /** Older registries do not say under which subject they found an id. */
  readonly omitsSubject?: boolean;
}

function start({ otherSubjectStatus, omitsSubject = false }: Behaviour = {}) {
  const respond = (entry: Entry | undefined, hasSubject: boolean) => {
    if (entry === undefined) return { status: 404, text: '{"error_code":40403}' };
    const subject = hasSubject ? entry.context + entry.subject : undefined;
    return { status: 200, text: JSON.stringify({ subject, schema: JSON.stringify(entry.schema), references: entry.references }) };
  };
  const schemaRegistry: RegistryConnection = {
    url: "http://registry.invalid",
    async get(path) {
      const { pathname, searchParams } = new URL(path, this.url);
      const [, resource, name, id] = pathname.split("/").map(decodeURIComponent);
      if (resource === "subjects") {
        const entry = ENTRIES.find(({ context, subject }) => name === subject || name === context + subject);
        return respond(entry, true);
      }
      const entries = ENTRIES.filter((entry) => id === (name === "guids" ? guidOf(entry.id) : String(entry.id)));
      if (name === "guids") return respond(entries[0], false);
      const own = entries.find(({ subject }) => subject === searchParams.get("subject"));
      if (own === undefined && searchParams.has("subject") && otherSubjectStatus !== undefined) {
        return { status: otherSubjectStatus, text: JSON.stringify({ error_code: otherSubjectStatus * 100 + 1 }) };
      }
      return respond(own ?? entries.find(({ context }) => context === ""), !omitsSubject);
    },
  };
  const names: string[] = [];
  const nameOf = (scopeId: number): string | null => names[scopeId] ?? null;
  const schemas = new Schemas({ clock: new ManualClock(), schemaRegistry, nameOf, stopping: new AbortController().signal });
  return async (name: string, given: Partial<EncodedRecord>): Promise<string[]> => {
    const record = { key: null, headers: [], body: null, ...given };
    const decoder = new RecordDecoder(["key", "body"], schemas.lookUpFor(names.push(name) - 1));
    await decoder.load([record]);
    const parts = [decoder.decode(record, "key"), decoder.decode(record, "body")].filter((part) => part !== null);
    return parts.map((part) => (part.json === undefined ? part.problem : Buffer.from(part.json).toString()));
  };
}

test("one id has another schema in each topic, and in a topic's keys", async () => {
  const decode = start();
  const body = framed(1, 500);
  expect(await decode("/users", { body })).toEqual(['{"user_id":500}']);
  expect(await decode("/shop/payments", { key: framed(1, 7), body })).toEqual(['{"account":7}', '{"cents":500}']);
  expect(await decode("/users", { body })).toEqual(['{"user_id":500}']);
});

test.each([false, true])("references are in the context of their schema (the registry omits the subject: %p)", async (omitsSubject) => {
  expect(await start({ omitsSubject })("/refunds", { body: framed(4, 500) })).toEqual(['{"money":{"unit":{"cents":500}}}']);
});

test("the references of a GUID are in the context of the topic's subject", async () => {
  const headers = [{ name: "__value_schema_id", value: Buffer.from(`01${guidOf(4).replaceAll("-", "")}`, "hex") }];
  expect(await start()("/refunds", { headers, body: Uint8Array.of(2) })).toEqual(['{"money":{"unit":{"cents":1}}}']);
});

test.each<Behaviour>([{}, { otherSubjectStatus: 404 }, { otherSubjectStatus: 403 }])(
  "an id is found if its subject is not named after the topic (%j)",
  async (behaviour) => {
    for (const name of ["/events", "/no Kafka name & more"]) {
      expect(await start(behaviour)(name, { body: framed(2, 5) })).toEqual(['{"dollars":5}']);
    }
  },
);
