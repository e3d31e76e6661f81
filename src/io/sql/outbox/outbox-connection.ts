/**
 * A connection to the application's database. It is opened by the first query, and again after a failure.
 *
 * It works through a transaction pooler, because it leaves nothing in the session. Each query is one message of the simple protocol,
 * which the server runs as one transaction, and which begins with that transaction's settings. So the server never waits for this
 * process while it holds a row's lock.
 */
import { withTimeout } from "../../../lib/async/with-timeout.ts";
import type { Clock } from "../../../lib/clock.ts";
import { messageOf, PicoError } from "../../../lib/errors.ts";
import { formatPostgresLocation, type PostgresConfig, type PostgresHost } from "../postgres/config.ts";
import type { PostgresConnection } from "../postgres/connection.ts";
import { endsSession } from "../postgres/errors.ts";
import { literal } from "../postgres/session-settings.ts";
import { NO_RESPONSE, outboxFailure, READ_ONLY_REMEDY, toOutboxFailure } from "./errors.ts";
import { rowSecurityGuard } from "./row-security.ts";
import type { OutboxTable } from "./tables.ts";

const STATEMENT_TIMEOUT_MS = 20_000;
/** Longer than the server's timeout, whose error says more. */
export const OUTBOX_RESPONSE_TIMEOUT_MS = STATEMENT_TIMEOUT_MS + 5000;

const TRANSACTION_SETTINGS: Readonly<Record<string, string | number>> = {
  statement_timeout: STATEMENT_TIMEOUT_MS,
  // All streams wait meanwhile.
  lock_timeout: 500,
  // A policy then causes an error, instead of hiding rows. `rowSecurityGuard` turns it on if no policy can hide any.
  row_security: "off",
  // The table's size changes faster than its statistics, so a plan for an empty table may meet a million rows.
  enable_seqscan: "off",
  enable_bitmapscan: "off",
  jit: "off",
};

export class OutboxConnection {
  /** For messages. It contains no credentials. */
  readonly location: string;
  readonly #preamble: string;
  #opening: Promise<PostgresConnection> | null = null;
  /** Set as soon as it has a socket, so that `close` can end an attempt to connect. */
  #connection: PostgresConnection | null = null;
  /** Set if what the server commits on the current connection may be lost in a failover. */
  #invalidReason: string | null = null;
  #isClosed = false;

  constructor(
    private readonly config: PostgresConfig,
    private readonly clock: Clock,
  ) {
    this.location = formatPostgresLocation(config);
    const settings = [...Object.entries(TRANSACTION_SETTINGS), ...(config.options?.settings ?? [])];
    const calls = settings.map(([name, value]) => `set_config(${literal(name)}, ${literal(String(value))}, true)`);
    // If the database's default is stricter, these queries could make the application's transactions fail.
    this.#preamble = `SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SELECT ${calls.join(", ")};`;
  }

  /**
   * Runs statements that have no parameters, and returns the rows of the last. Rejects with `database_failed`, whose message has the
   * remedy. Its detail `causeMessage` is the driver's or the server's message alone. `tables` are those that the statements use: if
   * row-level security could hide one of their rows, the query fails.
   */
  async query<Row>(statement: string, tables: readonly OutboxTable[] = []): Promise<Row[]> {
    let connection: PostgresConnection | null = null;
    try {
      connection = await this.#open();
      const guard = tables.length === 0 ? "" : rowSecurityGuard(tables);
      const sent = connection.sql.unsafe(`${this.#preamble} ${guard} ${statement}`);
      const results = await withTimeout(this.clock, OUTBOX_RESPONSE_TIMEOUT_MS, sent, () => new Error(NO_RESPONSE));
      if (this.#invalidReason !== null) {
        this.#discard(connection);
        throw outboxFailure(this.location, this.#invalidReason, READ_ONLY_REMEDY);
      }
      // The driver returns a list of rows for each statement that has a result.
      return results.at(-1) as unknown as Row[];
    } catch (error) {
      if (connection !== null && endsSession(error)) this.#discard(connection);
      const { code, message, details } = toOutboxFailure(this.location, error);
      throw new PicoError(code, message, { ...details, causeMessage: messageOf(error) });
    }
  }

  /** Makes the next query look for the primary again. */
  disconnect(): void {
    if (this.#connection !== null) this.#discard(this.#connection);
  }

  /** Rejects the queries in progress and all later ones, without waiting for the server. */
  close(): void {
    this.#isClosed = true;
    this.disconnect();
  }

  #discard(connection: PostgresConnection): void {
    if (connection === this.#connection) {
      this.#connection = null;
      this.#opening = null;
    }
    void connection.close(0);
  }

  #open(): Promise<PostgresConnection> {
    this.#opening ??= this.#findPrimary().catch((error: unknown) => {
      this.#opening = null;
      throw error;
    });
    return this.#opening;
  }

  async #findPrimary(): Promise<PostgresConnection> {
    const { hosts, connectTimeoutMs } = this.config;
    let failure: unknown;
    for (const address of hosts) {
      try {
        // A host that is down never responds, so each host gets only its share of the time.
        return await this.#connectTo(address, connectTimeoutMs / hosts.length);
      } catch (error) {
        failure = error;
      }
    }
    throw failure;
  }

  async #connectTo(address: PostgresHost, timeoutMs: number): Promise<PostgresConnection> {
    // Imported here, so that commands that do not use Postgres do not load the driver.
    const { connect } = await import("../postgres/connection.ts");
    if (this.#isClosed) throw new Error("the connection is closed");
    const { config, clock } = this;
    let isOpen = false;
    const events = {
      onClosed: (): void => {
        if (isOpen) this.#discard(connection);
      },
      onInvalid: (reason: string): void => {
        this.#invalidReason = reason;
      },
    };
    const connection = connect({ config, address, clock, untilMs: clock.monotonicMs() + timeoutMs }, events);
    this.#connection = connection;
    try {
      const [server] = await connection.setUp<{ is_read_only: boolean }>(`SELECT ${IS_READ_ONLY} AS is_read_only`);
      if (server?.is_read_only !== false) throw readOnlyFailure(this.location);
      connection.cancelDeadline();
      // A pooler replays an old handshake, so only what the server reports from here on counts.
      this.#invalidReason = null;
      isOpen = true;
      return connection;
    } catch (error) {
      this.#connection = null;
      void connection.close(0);
      throw error;
    }
  }
}

export const IS_READ_ONLY = "current_setting('transaction_read_only')::boolean";

export function readOnlyFailure(location: string): Error {
  return outboxFailure(location, "the server is a standby or read-only", READ_ONLY_REMEDY);
}

/** Returns the value as a jsonb constant. A dollar-quoted string has no escapes, and only a dollar sign could end it. */
export function jsonLiteral(value: unknown): string {
  return `$json$${JSON.stringify(value).replaceAll("$", "\\u0024")}$json$::jsonb`;
}
