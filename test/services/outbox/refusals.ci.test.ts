/** Rows that the database does not let the relay delete, or give an error. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { LOCKED_RETRY_MS } from "../../../src/services/outbox/rounds.ts";
import { describeOnPostgres } from "../../support/postgres.ts";
import { Stage } from "./stage.ts";

setDefaultTimeout(120_000);

const DROP_TRIGGER = "DROP FUNCTION obstacle CASCADE";

function trigger(event: "DELETE" | "UPDATE", statements: string): string {
  return `CREATE FUNCTION obstacle() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN ${statements}; END $$;
    CREATE TRIGGER obstacle BEFORE ${event} ON pico_outbox FOR EACH ROW WHEN (OLD.id = 1) EXECUTE FUNCTION obstacle()`;
}

function foreignKey(timing: string): string {
  return `CREATE TABLE orders (job bigint REFERENCES pico_outbox ${timing}); INSERT INTO orders VALUES (1)`;
}

describeOnPostgres("a row of the outbox", (server) => {
  test.each([
    ["a trigger that returns NEW", trigger("DELETE", "RETURN NEW"), DROP_TRIGGER, "a trigger or rule keeps row 1 of"],
    [
      "a trigger that edits it instead",
      trigger("DELETE", "UPDATE pico_outbox SET created_at = now() WHERE id = 1; RETURN NULL"),
      DROP_TRIGGER,
      "a trigger or rule keeps row 1 of",
    ],
    ["a trigger that raises an error", trigger("DELETE", "RAISE 'not this one'"), DROP_TRIGGER, "cannot be deleted: not this one"],
    ["a foreign key", foreignKey(""), "DROP TABLE orders", "violates foreign key constraint"],
    ["a deferred foreign key", foreignKey("INITIALLY DEFERRED"), "DROP TABLE orders", "violates foreign key constraint"],
  ])("is sent once, and holds up only its stream, if its deletion meets %s", async (_what, damage, repair, reason) => {
    await using stage = await Stage.start(server());
    const { application } = stage;
    const relay = stage.relay();
    await application.insert("/a", ["stuck"]);
    await application.insert("/b", ["other"]);
    await application.sql.unsafe(damage);
    await relay.step();
    await application.insert("/a", ["behind"]);
    await application.insert("/b", ["more"]);
    for (let round = 0; round < 3; round++) {
      await relay.clock.advance(LOCKED_RETRY_MS);
      await relay.step();
    }
    expect([await stage.bodies("/a"), await stage.bodies("/b")]).toEqual([["stuck"], ["other", "more"]]);
    expect(relay.rounds.waiting.list()).toMatchObject([{ stream: "/a", reason: expect.stringContaining(reason) }]);
    expect([relay.appendSizes, relay.rounds.appendedRows]).toEqual([[1, 1, 1], 2]);
    await application.sql.unsafe(repair);
    await stage.drain(relay);
    expect([await stage.bodies("/a"), relay.rounds.waiting.list()]).toEqual([["stuck", "behind"], []]);
  });

  test("is sent at most once if a rule replaces its deletion", async () => {
    await using stage = await Stage.start(server());
    const relay = stage.relay();
    await stage.application.insert("/a", ["stuck"]);
    await stage.application.sql.unsafe(`
      ALTER TABLE pico_outbox ADD deleted_at timestamptz;
      CREATE RULE soft AS ON DELETE TO pico_outbox DO INSTEAD UPDATE pico_outbox SET deleted_at = now() WHERE id = OLD.id`);
    const failures: unknown[] = [];
    for (let round = 0; round < 3; round++) await relay.step().catch((error: Error) => failures.push(error.message));
    expect(relay.appendSizes.length).toBeLessThanOrEqual(1);
    expect([...failures, ...relay.rounds.waiting.list().map(({ reason }) => reason)].join()).toMatch(/rule/i);
  });

  const narrowColumn = ["ALTER TABLE pico_outbox ALTER error TYPE varchar(10)", "ALTER TABLE pico_outbox ALTER error TYPE text"] as const;
  test.each([
    ["at the claim", "a trigger", trigger("UPDATE", "RETURN OLD"), DROP_TRIGGER, "keeps row 1 of pico_outbox from being given an error"],
    ["after its append", "a trigger", trigger("UPDATE", "RETURN NULL"), DROP_TRIGGER, "from being given an error"],
    ["at the claim", "a narrow column", ...narrowColumn, "row 1 of pico_outbox cannot be given an error: value too long"],
    ["after its append", "a narrow column", ...narrowColumn, "row 1 of pico_outbox cannot be given an error: value too long"],
  ])("holds up only its stream if it fails %s, and its error meets %s", async (when, _what, damage, repair, reason) => {
    await using stage = await Stage.start(server());
    const { application } = stage;
    const relay = stage.relay();
    await application.insert("/a", ["bad"]);
    await application.insert("/b", ["other"]);
    if (when === "at the claim") await application.sql`UPDATE pico_outbox SET headers = '[]' WHERE id = 1`;
    else await stage.close("/a");
    await application.sql.unsafe(damage);
    await relay.step();
    expect(await application.rows()).toEqual([{ body: "bad", error: null }]);
    expect(relay.rounds.waiting.list()).toMatchObject([{ stream: "/a", reason: expect.stringContaining(reason) }]);
    await application.sql.unsafe(repair);
    await relay.clock.advance(LOCKED_RETRY_MS);
    await stage.drain(relay);
    expect([await stage.bodies("/b"), relay.rounds.failedRows]).toEqual([["other"], 1]);
  });
});
