/** The panel for a queue's limits on concurrency and rate. */
import { formatCount, formatDuration } from "../../format.js";
import { describeKeyRate } from "../key-limits.js";
import { countField, secondsField } from "./number-panel.js";

const PERIOD_SECONDS = { min: 0.01 };

export const LIMITS = {
  title: "Limits",
  buttonLabel: "Change limits",
  dialogTitle: "Limits across all workers",
  describe: describeLimits,
  fieldsOf: ({ ordered }) => [
    countField("concurrencyMax", "Jobs at a time"),
    ...(ordered ? [] : [countField("keyConcurrencyMax", "Jobs of one key at a time")]),
    countField("rateMax", "Jobs in each period"),
    secondsField("ratePeriodMs", "Period in seconds", PERIOD_SECONDS),
    countField("keyRateMax", "Jobs of one key in its period"),
    secondsField("keyRatePeriodMs", "A key's period in seconds", PERIOD_SECONDS),
  ],
};

function describeLimits(queue) {
  const { concurrencyMax, keyConcurrencyMax, rateMax, ratePeriodMs } = queue;
  const limits = [
    concurrencyMax && `${formatCount(concurrencyMax)} at a time`,
    keyConcurrencyMax && `${formatCount(keyConcurrencyMax)} at a time for each key`,
    rateMax && `${formatCount(rateMax)} in ${formatDuration(ratePeriodMs)}`,
    describeKeyRate(queue),
  ].filter(Boolean);
  return limits.length === 0 ? "Workers get jobs as fast as they ask." : `Across all workers: ${limits.join(", ")}.`;
}
