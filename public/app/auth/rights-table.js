/** Shows what a token allows. The rights on its streams are those that the node has worked out, and not those that were typed. */
import { element } from "../dom.js";
import { formatInstant } from "../format.js";
import { describeLimits } from "./limits.js";
import { roleLabelOf } from "./roles.js";
import { describeAbilities, formatMatcher, formatNames } from "./scope.js";

/** Takes the `streamRights` of a response. Returns null if the token names no stream. */
export function rightsTable(streamRights) {
  if (streamRights.length === 0) return null;
  const headings = ["Streams", "Allowed"].map((text) => element("th", { scope: "col" }, text));
  const rows = streamRights.map(({ ops, ...matcher }) =>
    element(
      "tr",
      {},
      element("th", { scope: "row", class: "mono" }, formatNames([matcher])),
      element("td", {}, ops.join(", ") || "nothing"),
    ),
  );
  return element(
    "table",
    { class: "rights-table", "aria-label": "Rights on streams" },
    element("thead", {}, element("tr", {}, headings)),
    element("tbody", {}, rows),
  );
}

/** Returns the terms and values of everything else in a scope. A value is null if there is nothing to say. */
export function scopeFacts({ scope, role, limits }) {
  return [
    ["Role", roleLabelOf(role)],
    ["Permissions", describeAbilities(scope).join(", ")],
    ["Streams", scope.streams.length === 0 ? "none named" : null],
    ["Stream names", scope.autoPrefixStreams ? "relative to the prefix" : null],
    ["Consumer groups", scope.consumerGroups === undefined ? null : formatNames(scope.consumerGroups) || "none"],
    ["Tokens that it manages", scope.tokens.map(formatMatcher).join(", ") || null],
    ["Limits", describeLimits(limits).join(", ") || null],
    ["Expires", scope.expiresAtMs === null ? "never" : formatInstant(scope.expiresAtMs)],
  ];
}
