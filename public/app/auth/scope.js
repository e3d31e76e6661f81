/** Converts between a token's scope and the text that the user reads and types. */
import { typedList } from "../typed-values.js";

/** Each flag of a scope's `groups`, and the operations that it stands for. */
export const ABILITIES = [
  { group: "stream", kind: "read", label: "Read streams", ops: ["read", "head", "list"] },
  { group: "stream", kind: "write", label: "Write streams", ops: ["create", "append", "trim", "close", "delete"] },
  { group: "admin", kind: "read", label: "View the cluster", ops: ["cluster_read", "node_read", "stream_inspect"] },
  { group: "admin", kind: "write", label: "Operate the cluster", ops: ["transfer_stream", "update_node_slots"] },
  { group: "tokens", kind: "read", label: "List tokens", ops: ["list_tokens"] },
  { group: "tokens", kind: "write", label: "Issue and revoke tokens", ops: ["issue_token", "revoke_token"] },
];

/** The operations of a token that may look at streams, but not receive, settle or commit. No flag of `groups` stands for them. */
export const VIEW_OPERATIONS = ["view", "head", "list"];

export const STREAM_OPERATIONS = ["view", ...ABILITIES.filter(({ group }) => group === "stream").flatMap(({ ops }) => ops)];

export const AUDIENCE_LABELS = { pico: "Pico", durable_streams: "Durable Streams", kafka: "Kafka", admin: "Admin and dashboard" };

function hasAbility({ groups }, { group, kind }) {
  return groups[group]?.[kind] === true;
}

export function describeAbilities(scope) {
  // If the streams differ in their operations, those of the scope are true of only some.
  const isByStream = scope.streams.some(({ ops }) => ops !== undefined);
  const granted = ABILITIES.filter((ability) => hasAbility(scope, ability) && !(isByStream && ability.group === "stream"));
  if (granted.length === ABILITIES.length) return ["Everything"];
  const isNamed = (operation) =>
    granted.some(({ ops }) => ops.includes(operation)) || (isByStream && STREAM_OPERATIONS.includes(operation));
  return [
    ...(isByStream ? ["Those of each stream"] : []),
    ...granted.map(({ label }) => label),
    ...scope.ops.filter((operation) => !isNamed(operation)),
  ];
}

/** Takes a listed token or an identity, and returns it with its whole scope as `scope`. */
export function withFullScope(token) {
  return { ...token, scope: token.fullScope ?? token.scope };
}

/** Returns the same names as exact ones and prefixes of plain text. A prefix of streams covers whole segments. */
export function toTextMatchers(matchers) {
  return matchers.flatMap(({ exact, prefix, startsWith }) => {
    if (exact !== undefined) return [{ exact }];
    if (startsWith !== undefined) return [{ prefix: startsWith }];
    return endsBetweenSegments(prefix) ? [{ prefix }] : [{ exact: prefix }, { prefix: `${prefix}/` }];
  });
}

function endsBetweenSegments(prefix) {
  return prefix === "" || prefix.endsWith("/");
}

/** Takes a matcher of token ids, or one from `toTextMatchers`. */
export function formatMatcher(matcher) {
  return "prefix" in matcher ? `${matcher.prefix}*` : matcher.exact;
}

/** Takes the streams or the groups of a scope. */
export function formatNames(matchers) {
  const format = (matcher) => {
    const names = toTextMatchers([matcher]).map(formatMatcher).join(", ");
    return matcher.ops === undefined ? names : `${names} (${matcher.ops.join(", ") || "nothing"})`;
  };
  return matchers.map(format).join(", ");
}

/**
 * Parses a list of token ids. A `*` at the end of one stands for any text, and so does the end of one that ends with a slash. An id in
 * double quotes is exact. `lead` is put before an id that lacks it.
 */
export function parseTextMatchers(text, lead = "") {
  return typedList({ value: text }).map((item) => {
    const name = item === "*" || item.startsWith(lead) ? item : lead + item;
    if (text.includes(`"${item}"`)) return { exact: name };
    if (name.slice(0, -1).includes("*")) {
      throw new Error(`"${item}" has a * before its end. Separate names with commas, and put one that really has a * in double quotes.`);
    }
    if (/[\s;]\//.test(name)) {
      throw new Error(`"${item}" looks like several names. Separate them with commas, or put it in double quotes if it is one.`);
    }
    if (name.endsWith("*")) return { prefix: name.slice(0, -1) };
    return name.endsWith("/") ? { prefix: name } : { exact: name };
  });
}

/** Like `parseTextMatchers`, for the names of streams or groups. */
export function parseMatchers(text, lead = "") {
  return parseTextMatchers(text, lead).map((matcher) =>
    "prefix" in matcher && !endsBetweenSegments(matcher.prefix) ? { startsWith: matcher.prefix } : matcher,
  );
}
