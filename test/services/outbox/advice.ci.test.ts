/** The relay's remedies for faults whose obvious remedy would be wrong. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { eventually } from "../../support/eventually.ts";
import { describeOnPostgres, setStandbys } from "../../support/postgres.ts";
import { Stage } from "./stage.ts";

setDefaultTimeout(120_000);

describeOnPostgres("the outbox's advice", (server) => {
  test("names the existing stream for a Kafka name, and for a name without its slash", async () => {
    await using stage = await Stage.start(server());
    const { application } = stage;
    await stage.core.cluster.ensure("/shop/orders");
    for (const stream of ["/shop.orders", "shop.orders", "shop/orders", "/shop.other"]) await application.insert(stream, [stream]);
    await application.sql`UPDATE pico_outbox SET created_at = now() - interval '2 hours'`;
    await stage.drain();
    expect((await application.rows()).map(({ error }) => error?.replace(/.*?; /, ""))).toEqual([
      'to send to the Kafka topic "shop.orders", set stream to "/shop/orders"',
      'to send to the Kafka topic "shop.orders", set stream to "/shop/orders"',
      'set stream to "/shop/orders"',
      "create it, or the queue that reads it",
    ]);
  });

  test.each([
    ["lacks a right", "CREATE TABLE audit (id bigint)", "permission denied for table audit"],
    ["uses a missing table", "SELECT", 'relation "audit" does not exist'],
  ])("blames a trigger that %s", async (_name, setUp, problem) => {
    await using stage = await Stage.start(server());
    const { application } = stage;
    const role = `relay_${application.database}`;
    await application.sql.unsafe(`${setUp};
      CREATE ROLE ${role} LOGIN PASSWORD 'hush'; GRANT SELECT, UPDATE, DELETE ON pico_outbox, pico_outbox_state TO ${role};
      CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO audit VALUES (NEW.epoch); RETURN NEW; END';
      CREATE TRIGGER note AFTER UPDATE ON pico_outbox_state FOR EACH ROW EXECUTE FUNCTION note()`);
    await application.insert("/a", ["one"]);
    const relay = stage.relay({ url: `postgres://${role}:hush@127.0.0.1:${server().port}/${application.database}` });
    const failure = relay.stepUntil("a round fails", () => false);
    await expect(failure).rejects.toThrow(`${problem}; a trigger on the outbox's tables`);
  });

  test("points to the synchronous standby while another commit of the relay waits for it", async () => {
    await using stage = await Stage.start(server());
    const { application } = stage;
    await application.insert("/a", ["one"]);
    const stuck = stage.relay();
    stuck.afterChange = () => setStandbys(server(), "gone");
    const finishing = stuck.stepUntil("the row is deleted", () => stuck.rounds.appendedRows === 1);
    try {
      const waits = () => application.sql`SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query LIKE '%pico_outbox_state%'`;
      await eventually("the deletion waits", async () => (await waits()).length > 0);
      stuck.afterChange = async () => {};
      const next = stage.relay();
      const failure = next.stepUntil("a row counts as locked", () => next.rounds.waiting.causeOf("/a") === "locked");
      await expect(failure).rejects.toThrow("synchronous standby");
    } finally {
      await setStandbys(server(), "");
      await finishing;
    }
  });
});
