/** Databases that are not in UTF-8. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { OutboxConnection } from "../../../src/io/sql/outbox/outbox-connection.ts";
import { type OutboxSurvey, surveyOutbox } from "../../../src/io/sql/outbox/survey.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import { describeOnPostgres } from "../../support/postgres.ts";
import { Application, configOf } from "./application.ts";
import { Stage } from "./stage.ts";

setDefaultTimeout(120_000);

function survey({ url }: Application): Promise<OutboxSurvey> {
  const connection = new OutboxConnection(configOf(url), systemClock);
  return surveyOutbox(connection).finally(() => connection.close());
}

async function errorsOf({ sql }: Application): Promise<string[]> {
  return (await sql`SELECT error FROM pico_outbox ORDER BY id`).map(({ error }) => error);
}

describeOnPostgres("the outbox in another encoding", (server) => {
  test.each(["WIN1252", "SQL_ASCII"])("in %s, a row that cannot be converted gets an error, and holds up no other", async (encoding) => {
    await using stage = await Stage.startFor(await Application.createWithEncoding(server(), encoding));
    const { application } = stage;
    await stage.core.cluster.ensure("/é");
    await application.insert("/é", ["café"]);
    await application.sql.unsafe(`
      INSERT INTO pico_outbox (stream, key, body, headers) VALUES
        ('/é', NULL, E'caf\\x81', NULL), ('/é', E'\\x81', NULL, NULL), ('/é', NULL, NULL, jsonb_build_object('a', E'\\x81')),
        (E'/caf\\x81', NULL, NULL, NULL)`);
    await application.insert("/é", ["thé"]);
    expect((await survey(application)).waiting.rowCount).toBe(6);
    await stage.drain();
    expect(await stage.bodies("/é")).toEqual(["café", "thé"]);
    expect(await errorsOf(application)).toEqual(Array(4).fill(expect.stringContaining("cannot be converted")));
    expect((await survey(application)).failed.groups).toMatchObject([
      { stream: "/é", ids: ["2", "3", "4"] },
      { stream: String.raw`/caf\201`, ids: ["5"] },
    ]);
  });

  test("in SQL_ASCII, long names and errors are not cut inside a character", async () => {
    await using stage = await Stage.startFor(await Application.createWithEncoding(server(), "SQL_ASCII"));
    const { application } = stage;
    for (const start of ["/x", "/xx"]) await application.insert(start + "é".repeat(2000), ["long"]);
    await application.insert("/a", ["good"]);
    await stage.drain();
    expect(await stage.bodies("/a")).toEqual(["good"]);
    expect(await errorsOf(application)).toEqual(Array(2).fill(expect.stringContaining("the limit is")));
    await application.sql`UPDATE pico_outbox SET error = stream`;
    const texts = (await survey(application)).failed.groups.flatMap(({ stream, reason }) => [stream, reason]);
    expect(texts).toEqual(Array(4).fill(expect.stringMatching(/^\/x+é+$/)));
  });

  test("an error that the encoding cannot hold is stored with escapes", async () => {
    await using stage = await Stage.startFor(await Application.createWithEncoding(server(), "LATIN1"));
    const relay = stage.relay();
    relay.onAppend = () => Promise.reject(new PicoError("bad_request", "no 日 here"));
    await stage.application.insert("/a", ["one"]);
    await stage.drain(relay);
    expect(await errorsOf(stage.application)).toEqual([String.raw`no \u65e5 here`]);
  });
});
