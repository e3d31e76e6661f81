/** A token's limits and usage: their text in the list, and their fields in the form that issues a token. */

import { element, field } from "../dom.js";
import { formatBytes, formatCompact, formatCount, formatNumberOf } from "../format.js";
import { typedCount } from "../typed-values.js";

const KIB = 1024;
const MIB = 1024 * KIB;

/** `unit` is what one in the form's field stands for. */
export const LIMITS = [
  { name: "requestsPerSec", label: "Requests per second", unit: 1, describe: (value) => `${formatCount(value)} requests/s` },
  { name: "connections", label: "Connections", unit: 1, describe: (value) => formatNumberOf(value, "connection") },
  { name: "appendBytesPerSec", label: "Appends, in KiB/s", unit: KIB, describe: (value) => `appends ${formatBytes(value)}/s` },
  { name: "readBytesPerSec", label: "Reads, in KiB/s", unit: KIB, describe: (value) => `reads ${formatBytes(value)}/s` },
  { name: "payloadBytesMax", label: "Largest payload, in MiB", unit: MIB, describe: (value) => `payloads to ${formatBytes(value)}` },
];

export function describeLimits(limits = {}) {
  return LIMITS.filter(({ name }) => name in limits).map(({ name, describe }) => describe(limits[name]));
}

/** `previous` is the usage of `seconds` ago, if known. Rates follow the totals that have grown since. */
export function describeUsage(usage, previous, seconds) {
  const rate = (total, format) => {
    const growth = usage[total] - (previous?.[total] ?? usage[total]);
    return growth > 0 && seconds > 0 ? ` (${format(growth / seconds)}/s)` : "";
  };
  const bytes = (total, verb) =>
    usage[total] > 0 && `${formatBytes(usage[total])} ${verb}${rate(total, (value) => formatBytes(Math.round(value)))}`;
  return [
    formatNumberOf(usage.requests, "request") + rate("requests", formatCompact),
    bytes("appendBytes", "appended"),
    bytes("readBytes", "read"),
    usage.connections > 0 && formatNumberOf(usage.connections, "connection"),
  ].filter(Boolean);
}

/** `own` holds the limits of the user's token, which a new token inherits. `read` throws if a field is not a number. */
export function makeLimitFields(own = {}) {
  const inputs = LIMITS.map(({ name, unit }) =>
    element("input", {
      type: "text",
      inputmode: "decimal",
      autocomplete: "off",
      placeholder: name in own ? String(own[name] / unit) : "none",
    }),
  );
  const node = element(
    "details",
    { class: "limit-fields" },
    element("summary", {}, "Limits"),
    element("p", { class: "hint" }, "Each node counts by itself. The tokens that this one issues or signs count against it."),
    element(
      "div",
      {},
      LIMITS.map(({ label }, at) => field(label, inputs[at])),
    ),
  );
  const read = () => Object.fromEntries(LIMITS.flatMap((limit, at) => parseLimit(limit, inputs[at])));
  return { node, read };
}

function parseLimit({ name, label, unit }, input) {
  try {
    // "1.000" may be meant as a thousand.
    const isFraction = unit > 1 && /^\d+\.\d+$/.test(input.value.trim()) && !/^[1-9]\d{0,2}\.\d{3}$/.test(input.value.trim());
    const value = isFraction ? Number(input.value) : typedCount(input);
    return value === null ? [] : [[name, Math.round(value * unit)]];
  } catch (error) {
    throw new Error(`${label} must be a number, such as 100, or empty, but is "${input.value.trim()}".`, { cause: error });
  }
}
