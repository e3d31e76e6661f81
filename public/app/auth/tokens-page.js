/** The Tokens page: lists tokens with their limits and usage, and issues and revokes them. */

import { showToast } from "../dialogs.js";
import { element, renderWhenChanged, setText } from "../dom.js";
import { formatCount, formatInstant, formatNumberOf } from "../format.js";
import { makeCommandBox } from "../pages/command-box.js";
import { makeListLoader } from "../pages/list-loader.js";
import { makeNameSearch } from "../pages/name-search.js";
import { listTokens } from "./api.js";
import { openIssueDialog } from "./issue-dialog.js";
import { describeLimits, describeUsage } from "./limits.js";
import { REQUESTS } from "./permissions.js";
import { restrict } from "./restrict.js";
import { openRevokeDialog } from "./revoke-dialog.js";
import { roleLabelOf } from "./roles.js";
import { AUDIENCE_LABELS, describeAbilities, formatMatcher, formatNames } from "./scope.js";

const COLUMNS = ["Id", "Permissions", "Streams", "Accepted by", "Limits", "Usage", "Expires", "Issued"];
const ROWS_MAX = 200;
const USAGE_NOTE = "Usage is that of this node since it started.";

export function showTokens(root, _route, { feed, signal }) {
  /** Null until the first response. */
  let tokens = null;
  let loadedMs = 0;
  let wanted = "";
  const onIssued = (issued) => {
    // If the user has closed the form and left the page meanwhile, the secret is lost.
    if (signal.aborted) return showToast(`Issued ${issued.id}, but its secret cannot be shown. Revoke it, and issue it again.`);
    secrets.prepend(secretPanel(issued));
    void load();
  };
  const onclick = () => {
    const { id, subject, scope, limits } = feed.identity;
    // A sign-in lasts minutes, so what a provider's user issues is bound by the stored token of their role instead.
    const expiresAtMs = subject === undefined ? scope.expiresAtMs : (tokens?.find((token) => token.id === id)?.scope.expiresAtMs ?? null);
    openIssueDialog({ ...scope, expiresAtMs, limits }, onIssued);
  };
  const issue = element("button", { type: "button", class: "primary", disabled: true, onclick }, "Issue token");
  restrict(issue, REQUESTS.issueToken);
  const offNotice = element(
    "p",
    { class: "callout", hidden: true },
    "Auth is off: this node accepts requests without a token. Tokens issued here take effect once it runs with ",
    element("code", {}, "--auth required"),
    ".",
  );
  const secrets = element("div", { class: "panel-column secrets" });
  const onSearch = (text) => {
    wanted = text.trim().toLowerCase();
    show();
  };
  const search = makeNameSearch("Ids that contain", "backend", onSearch, signal);
  const body = element("tbody");
  const headings = [...COLUMNS, element("span", { class: "visually-hidden" }, "Actions")].map((each) =>
    element("th", { scope: "col" }, each),
  );
  const table = element(
    "table",
    { class: "streams-table tokens-table", hidden: true },
    element("thead", {}, element("tr", {}, headings)),
    body,
  );
  const empty = element("div", { class: "empty", hidden: true });
  const panel = element("div", { class: "panel table-panel" }, table, empty);
  const status = element("p", { class: "list-status", role: "status" });
  root.append(
    element("div", { class: "page-head with-action" }, element("h1", { tabindex: "-1" }, "Tokens"), issue),
    offNotice,
    secrets,
    search.node,
    panel,
    element("div", { class: "list-foot" }, status),
  );

  const show = () => {
    const { identity } = feed;
    if (identity === null) return;
    offNotice.hidden = identity.auth !== "off";
    issue.disabled = false;
    if (tokens === null) return;
    const matches = tokens.filter(({ id }) => id.toLowerCase().includes(wanted));
    const shown = matches.slice(0, ROWS_MAX);
    renderWhenChanged(body, shown, () => shown.map((token) => tokenRow(token, identity, load)));
    table.hidden = shown.length === 0;
    empty.hidden = !table.hidden;
    renderWhenChanged(empty, tokens.length, () => [element("h2", {}, tokens.length === 0 ? "No tokens yet" : "No id contains this text")]);
    const omitted = matches.length > shown.length ? `; the first ${formatCount(ROWS_MAX)} are shown` : "";
    if (status.dataset.state === undefined)
      setText(status, table.hidden ? "" : `${formatNumberOf(matches.length, "token")}${omitted}. ${USAGE_NOTE}`);
  };
  const showPage = (page) => {
    const previous = new Map(tokens?.map(({ id, usage }) => [id, usage]));
    const seconds = (performance.now() - loadedMs) / 1000;
    loadedMs = performance.now();
    tokens = page.map((token) => ({ ...token, usageLines: token.usage && describeUsage(token.usage, previous.get(token.id), seconds) }));
    show();
  };
  const load = makeListLoader({ fetchPage: listTokens, showPage, panel, status, signal });
  feed.listen(show, signal);
  show();
  void load();
  return { title: "Tokens" };
}

/** The secret exists only in this element, so it is gone once the user leaves the page. */
function secretPanel({ id, token }) {
  const panel = element(
    "section",
    { class: "panel form-panel secret", role: "status" },
    element("h2", {}, "Issued ", element("code", {}, id)),
    element("p", {}, "Copy the token now. It is shown only once, and the node does not store it."),
    makeCommandBox(token),
    element("div", {}, element("button", { type: "button", onclick: () => panel.remove() }, "Done")),
  );
  return panel;
}

function tokenRow(
  { id, scope, role, signIn, streamRights = scope.streams, limits, createdAtMs, issuedBy, countsAgainst, usage, usageLines },
  identity,
  onRevoked,
) {
  const isOwn = id === identity.id;
  const managed = scope.tokens.length === 0 ? null : `on the tokens ${scope.tokens.map(formatMatcher).join(", ")}`;
  const note = (text) => (text === null ? null : element("p", { class: "hint" }, text));
  const lines = (texts, otherwise) =>
    texts.length === 0 ? [otherwise] : texts.map((text) => element("p", { class: "figure-line" }, text));
  const roleLabel = roleLabelOf(role);
  const cells = [
    [roleLabel && element("p", {}, element("strong", {}, roleLabel)), describeAbilities(scope).join(", "), note(managed)],
    [
      scope.streams.length === 0 ? "none named" : streamRights.map((matcher) => element("p", { class: "mono" }, formatNames([matcher]))),
      note(scope.consumerGroups === undefined ? null : `consumer groups: ${formatNames(scope.consumerGroups) || "none"}`),
      note(scope.autoPrefixStreams ? "names are relative" : null),
    ].flat(),
    scope.audiences.map((audience) => AUDIENCE_LABELS[audience] ?? audience).join(", "),
    [...lines(describeLimits(limits), "none"), note(countsAgainst ? `shared with ${countsAgainst.join(", ")}` : null)],
    [
      ...lines(usageLines ?? [], "none"),
      usage?.limitedRequests ? element("p", { class: "limited" }, `${formatCount(usage.limitedRequests)} limited`) : null,
    ],
    scope.expiresAtMs === null ? "never" : formatInstant(scope.expiresAtMs),
    [formatInstant(createdAtMs), note(issuedBy === "" ? null : `by ${issuedBy}`)],
  ];
  const revoke = element(
    "button",
    {
      type: "button",
      class: "danger-quiet",
      "aria-label": `Revoke ${id}`,
      onclick: () => openRevokeDialog({ id, signIn }, isOwn, onRevoked),
    },
    "Revoke",
  );
  return element(
    "tr",
    {},
    element(
      "th",
      { scope: "row" },
      element("span", { class: "stream-name mono" }, id),
      isOwn ? element("span", { class: "tag" }, "yours") : null,
      signIn === undefined ? null : note(`for all who sign in with ${signIn.role === null ? "no listed role" : `the role ${signIn.role}`}`),
    ),
    cells.map((content, at) => element("td", { "data-label": COLUMNS[at + 1] }, content)),
    element("td", { "data-cell": "state" }, restrict(revoke, REQUESTS.revokeToken)),
  );
}
