/** A registry with contexts assigns each id once in every context, and tells them apart by the subject. */
import { describe, expect, test } from "bun:test";
import type { RegistryConnection } from "../../../src/io/registry-connection.ts";
import { type EncodedRecord, RecordDecoder } from "../../../src/services/schemas/record-decoder.ts";
import { type SchemaScope, Schemas } from "../../../src/services/schemas/schemas.ts";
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
  { context: "", subject: "Common", id: 5, schema: avroRecord("Common", { same: "long" }) },
  { context: ":.pay:", subject: "Common", id: 5, schema: avroRecord("Common", { same: "long" }) },
  { context: "", subject: "Visit", id: 6, schema: avroRecord("Visit", { seconds: "long" }) },
  { context: ":.pay:", subject: "ledger-bank.Entry", id: 6, schema: avroRecord("bank.Entry", { balance: "long" }) },
  { context: "", subject: "Size", id: 7, schema: avroRecord("Size", { unit: "Unit" }), references: referTo("unit") },
  { context: ":.pay:", subject: "Size", id: 7, schema: avroRecord("Size", { unit: "Unit" }), references: referTo("unit") },
];

interface Behaviour {
  /** The response to an id with a subject that does not have it. Without one, the default context is used. */
  readonly otherSubjectStatus?: 403 | 404;
  /** Older registries do not say under which subject they found an id. */
  readonly omitsSubject?: boolean;
  /** The response to a request for the list of contexts, in place of the list. */
  readonly contextsStatus?: 403 | 404;
  readonly url?: string;
}

function start({ otherSubjectStatus, omitsSubject = false, contextsStatus, url = "http://registry.invalid" }: Behaviour = {}) {
  const respond = (entry: Entry | undefined, hasSubject: boolean) => {
    if (entry === undefined) return { status: 404, text: '{"error_code":40403}' };
    const subject = hasSubject ? entry.context + entry.subject : undefined;
    return { status: 200, text: JSON.stringify({ subject, schema: JSON.stringify(entry.schema), references: entry.references }) };
  };
  const schemaRegistry: RegistryConnection = {
    url,
    async get(path) {
      const { pathname, searchParams } = new URL(path, this.url);
      const [, resource, name, id, listed] = pathname.split("/").map(decodeURIComponent);
      if (resource === "contexts") return { status: contextsStatus ?? 200, text: contextsStatus ? "{}" : '[".",".pay",".keys"]' };
      if (resource === "subjects") {
        const entry = ENTRIES.find(({ context, subject }) => name === subject || name === context + subject);
        return respond(entry, true);
      }
      const entries = ENTRIES.filter((entry) => id === (name === "guids" ? guidOf(entry.id) : String(entry.id)));
      if (name === "guids" && listed === "ids") {
        const ids = entries.map(({ context, id }) => ({ context: context.slice(1, -1) || ".", id }));
        return { status: 200, text: JSON.stringify(ids) };
      }
      if (name === "guids") return respond(entries[0], false);
      const [named = ""] = /^:.*:/.exec(searchParams.get("subject") ?? "") ?? [];
      const inContext = entries.filter(({ context }) => context === named);
      if (listed === "subjects") return { status: 200, text: JSON.stringify(inContext.map(({ context, subject }) => context + subject)) };
      if (named !== "") return respond(inContext[0], !omitsSubject);
      const own = entries.find(({ subject }) => subject === searchParams.get("subject"));
      if (own === undefined && searchParams.has("subject") && otherSubjectStatus !== undefined) {
        return { status: otherSubjectStatus, text: JSON.stringify({ error_code: otherSubjectStatus * 100 + 1 }) };
      }
      return respond(own ?? entries.find(({ context }) => context === ""), !omitsSubject);
    },
  };
  const scopes: SchemaScope[] = [];
  const scopeOf = (scopeId: number): SchemaScope | null => scopes[scopeId] ?? null;
  const schemas = new Schemas({ clock: new ManualClock(), schemaRegistry, scopeOf, stopping: new AbortController().signal });
  return async (name: string, given: Partial<EncodedRecord>, schemaContext?: string): Promise<string[]> => {
    const settings = { options: schemaContext === undefined ? undefined : { schemaContext } };
    const record = { key: null, headers: [], body: null, ...given };
    const decoder = new RecordDecoder(["key", "body"], schemas.lookUpFor(scopes.push({ name, settings }) - 1));
    await decoder.load([record]);
    const parts = [decoder.decode(record, "key"), decoder.decode(record, "body")].filter((part) => part !== null);
    return parts.map((part) => (part.json === undefined ? part.problem : Buffer.from(part.json).toString()));
  };
}

function withGuid(id: number): Partial<EncodedRecord> {
  const value = Buffer.from(`01${guidOf(id).replaceAll("-", "")}`, "hex");
  return { headers: [{ name: "__value_schema_id", value }], body: Uint8Array.of(2) };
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
  expect(await start()("/refunds", withGuid(4))).toEqual(['{"money":{"unit":{"cents":1}}}']);
});

test.each<Behaviour>([{}, { otherSubjectStatus: 404 }, { otherSubjectStatus: 403 }])(
  "an id is found if its subject is not named after the topic (%j)",
  async (behaviour) => {
    for (const name of ["/events", "/no Kafka name & more"]) {
      expect(await start({ ...behaviour, contextsStatus: 404 })(name, { body: framed(2, 5) })).toEqual(['{"dollars":5}']);
      expect(await start(behaviour)(name, { body: framed(5, 5) })).toEqual(['{"same":5}']);
    }
  },
);

describe.each<Behaviour>([{}, { omitsSubject: true }, { otherSubjectStatus: 404 }])("without the topic's subject (%j)", (behaviour) => {
  const decode = start(behaviour);

  test("an id with different schemas in several contexts is not decoded, until the topic names its context", async () => {
    const record = { key: framed(1, 7), body: framed(1, 500) };
    const problem = expect.stringMatching(/"\.", "\.pay", "\.keys".*--schema-context/);
    expect(await decode("/events", record)).toEqual([problem, problem]);
    for (const context of [".pay", "pay", ":.pay:"])
      expect(await decode("/events", record, context)).toEqual(['{"cents":7}', '{"cents":500}']);
    expect(await decode("/events", record, ".")).toEqual(['{"user_id":7}', '{"user_id":500}']);
  });

  test("an id is found in the only context that has it", async () => {
    expect(await decode("/events", { body: framed(4, 500) })).toEqual(['{"money":{"unit":{"cents":500}}}']);
  });

  test("a subject that is named after the topic and the record shows the context", async () => {
    expect(await decode("/ledger", { body: framed(6, 500) })).toEqual(['{"balance":500}']);
  });

  test("equal schemas with different references are told apart", async () => {
    for (const record of [{ body: framed(7, 1) }, withGuid(7)]) {
      expect(await decode("/events", record)).toEqual([expect.stringContaining("--schema-context")]);
      expect(await decode("/events", record, ".pay")).toEqual(['{"unit":{"cents":1}}']);
    }
  });

  test("the references of a GUID are in the only context that has it", async () => {
    expect(await decode("/events", withGuid(4))).toEqual(['{"money":{"unit":{"cents":1}}}']);
  });
});

test("if the contexts cannot be listed, only the topic's subject or its setting identifies a schema", async () => {
  const decode = start({ contextsStatus: 403 });
  expect(await decode("/events", { body: framed(1, 500) })).toEqual([expect.stringContaining("--schema-context")]);
  expect(await decode("/events", { body: framed(1, 500) }, ".")).toEqual(['{"user_id":500}']);
  expect(await decode("/users", { body: framed(1, 500) })).toEqual(['{"user_id":500}']);
});

test("a context in the registry's URL is not questioned", async () => {
  expect(await start({ url: "http://registry.invalid/contexts/:.:" })("/events", { body: framed(1, 500) })).toEqual(['{"user_id":500}']);
});
