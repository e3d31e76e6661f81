/** The outbox's two tables. The application's own migrations create them, so a node never does. */
import { OUTBOX_ROW_BYTES_MAX } from "../../../lib/limits.ts";

export const OUTBOX_TABLES = ["pico_outbox", "pico_outbox_state"] as const;

/** What the node's role needs on both tables. */
export const OUTBOX_PRIVILEGES = ["SELECT", "UPDATE", "DELETE"] as const;

/**
 * `body` is text, because jsonb would rewrite it. `vacuum_truncate` is off, because truncating the file takes a lock that blocks the
 * application's inserts. A second run changes nothing.
 */
export const OUTBOX_TABLES_SQL = `CREATE TABLE IF NOT EXISTS pico_outbox (
  id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  stream text NOT NULL,
  key text,
  body text,
  headers jsonb,
  created_at timestamptz NOT NULL DEFAULT now(),
  error text,
  CHECK (octet_length(concat(stream, key, body, headers)) <= ${OUTBOX_ROW_BYTES_MAX})
) WITH (vacuum_truncate = off);
CREATE INDEX IF NOT EXISTS pico_outbox_waiting ON pico_outbox (id) WHERE error IS NULL;
CREATE INDEX IF NOT EXISTS pico_outbox_failed ON pico_outbox (id) WHERE error IS NOT NULL;

CREATE TABLE IF NOT EXISTS pico_outbox_state (
  single boolean PRIMARY KEY DEFAULT true CHECK (single),
  producer uuid NOT NULL DEFAULT gen_random_uuid(),
  epoch bigint NOT NULL DEFAULT 0,
  open jsonb NOT NULL DEFAULT '{}'
);
INSERT INTO pico_outbox_state DEFAULT VALUES ON CONFLICT DO NOTHING;
`;
