/** The panel for a queue's attempts, lease and backoff. */
import { formatDuration, formatNumberOf } from "../../format.js";
import { countField, secondsField } from "./number-panel.js";

const LEASE_SECONDS = { min: 1, max: 12 * 3600 };
const BACKOFF_SECONDS = { min: 0 };

export const ATTEMPTS = {
  title: "Attempts, lease and backoff",
  buttonLabel: "Change attempts",
  dialogTitle: "Attempts, lease and backoff",
  describe: describeAttempts,
  fieldsOf: () => [
    countField("attemptsMax", "Attempts", "A job becomes a dead letter after this many have failed."),
    secondsField("leaseMs", "Lease in seconds", LEASE_SECONDS, "A job is delivered again if its worker is silent for this long."),
    secondsField("backoffMs", "First backoff in seconds", BACKOFF_SECONDS, "The wait before the first retry. It doubles each time."),
    { ...secondsField("backoffMaxMs", "Longest backoff in seconds", BACKOFF_SECONDS), limits: "backoffMs" },
  ],
};

function describeAttempts({ attemptsMax, leaseMs, backoffMs, backoffMaxMs }) {
  const attempts =
    attemptsMax === null
      ? "A job is tried until it succeeds."
      : `A job becomes a dead letter after ${formatNumberOf(attemptsMax, "failed attempt")}.`;
  const lease = `An attempt fails if its worker is silent for ${formatDuration(leaseMs)}.`;
  const growth = backoffMs < backoffMaxMs ? `, which doubles up to ${formatDuration(backoffMaxMs)}` : "";
  const backoff = backoffMs === 0 ? "A retry follows at once." : `A retry waits for about ${formatDuration(backoffMs)}${growth}.`;
  return `${attempts} ${lease} ${backoff}`;
}
