/** The form that issues a token. It offers only what the user's own token has, because a new token cannot be wider. */

import { openDialog, STAY_OPEN } from "../dialogs.js";
import { element, field, setText, withDraftKey } from "../dom.js";
import { formatInstant } from "../format.js";
import { issueToken, previewToken } from "./api.js";
import { checkbox, checkboxGroup, chosen } from "./checkboxes.js";
import { makeFurtherStreams } from "./further-streams.js";
import { makeLimitFields } from "./limits.js";
import { permissions } from "./permissions.js";
import { openReviewDialog } from "./review-dialog.js";
import { ROLES } from "./roles.js";
import {
  ABILITIES,
  AUDIENCE_LABELS,
  formatMatcher,
  formatNames,
  parseMatchers,
  parseTextMatchers,
  toTextMatchers,
  VIEW_OPERATIONS,
} from "./scope.js";

const HOUR_MS = 3_600_000;
const LIFETIMES = [
  ["In 1 hour", HOUR_MS],
  ["In 1 day", 24 * HOUR_MS],
  ["In 30 days", 30 * 24 * HOUR_MS],
  ["In 1 year", 365 * 24 * HOUR_MS],
];
const NO_ROLE_HINT = "A role is for a colleague. For a program, choose the permissions below.";
const PLAIN_TEXT = { class: "mono", autocomplete: "off", autocapitalize: "off", spellcheck: "false" };

/** `own` is the scope of the user's token. `onIssued` receives `{ id, token }`. */
export function openIssueDialog(own, onIssued) {
  const id = element("input", { type: "text", placeholder: "chat/backend", ...PLAIN_TEXT });
  const streams = element("textarea", { rows: 2, placeholder: "/chat/*", ...PLAIN_TEXT });
  const tokens = element("textarea", { rows: 2, placeholder: "chat/*", ...PLAIN_TEXT });
  const consumerGroups = element("textarea", { rows: 2, placeholder: "billing", ...PLAIN_TEXT });
  const furtherStreams = makeFurtherStreams(PLAIN_TEXT);
  const isOffered = (operation) => permissions.mayPassOn("ops", operation);
  const abilities = ABILITIES.map((ability, at) =>
    checkbox(ability, ability.label, permissions.mayPassOn("groups", `${ability.group}.${ability.kind}`), at === 0, ability.ops.join(", ")),
  );
  const mayView = VIEW_OPERATIONS.every(isOffered);
  const view = checkbox(VIEW_OPERATIONS, "Only view streams", mayView, false, "cannot receive, settle or commit");
  // Reading includes viewing, so a token with both would be wider than it looks.
  view.input.addEventListener("input", () => (abilities[0].input.checked = false));
  abilities[0].input.addEventListener("input", () => (view.input.checked = false));
  const operations = ABILITIES.flatMap(({ ops }) => ops).map((operation) => checkbox(operation, operation, isOffered(operation)));
  const audiences = Object.entries(AUDIENCE_LABELS).map(([audience, label]) =>
    checkbox(audience, label, own.audiences.includes(audience), audience === "pico" || audience === "durable_streams"),
  );
  const autoPrefix = checkbox(true, "Stream names are relative to the prefix", true, false, "Needs exactly one prefix under Streams.");
  withDraftKey(autoPrefix.input, "Automatic prefix");
  const expiry = expirySelect(own.expiresAtMs);
  const limits = makeLimitFields(own.limits);
  const tokensField = field("Tokens that it manages", tokens, matcherHint("id", own.tokens));
  const concerns = (group) =>
    (group === "stream" && view.input.checked) ||
    chosen(abilities).some((ability) => ability.group === group) ||
    ABILITIES.some((ability) => ability.group === group && ability.ops.some((operation) => chosen(operations).includes(operation)));
  const role = roleSelect();
  const roleField = field("Role", role, NO_ROLE_HINT);
  const permissionsGroup = checkboxGroup("Permissions", [...abilities, view]);
  const audiencesGroup = checkboxGroup("Accepted by", audiences);
  const moreOptions = element(
    "details",
    {},
    element("summary", {}, "More options"),
    checkboxGroup("Single operations", operations),
    autoPrefix.node,
  );
  const ownChoices = [permissionsGroup, furtherStreams.node, audiencesGroup, moreOptions];
  const showChoices = () => {
    const hasRole = role.value !== "";
    for (const node of ownChoices) node.hidden = hasRole;
    tokensField.hidden = hasRole || !concerns("tokens");
    streams.placeholder = hasRole ? "all that your token covers" : "/chat/*";
    setText(roleField.querySelector(".hint"), ROLES[role.value]?.hint ?? NO_ROLE_HINT);
  };
  const content = element(
    "div",
    { class: "form-panel scope-form", oninput: showChoices },
    field("Id", id, "A name for the token. It is not secret."),
    roleField,
    field("Streams", streams, matcherHint("name", toTextMatchers(own.streams))),
    permissionsGroup,
    furtherStreams.node,
    field("Consumer groups", consumerGroups, groupsHint(own.consumerGroups)),
    tokensField,
    audiencesGroup,
    field("Expires", expiry),
    limits.node,
    moreOptions,
  );
  showChoices();

  const readRole = () => {
    const named = parseMatchers(streams.value, "/");
    const covered = named.length === 0 ? own.streams.map(({ ops: _, ...matcher }) => matcher) : named;
    return { streams: covered, audiences: own.audiences };
  };
  const readOwnChoices = () => {
    const groups = {};
    for (const { group, kind } of chosen(abilities)) groups[group] = { ...groups[group], [kind]: true };
    const scope = {
      streams: parseMatchers(streams.value, "/"),
      tokens: concerns("tokens") ? parseTextMatchers(tokens.value) : [],
      groups,
      ops: chosen([view, ...operations]).flat(),
      audiences: chosen(audiences),
      autoPrefixStreams: autoPrefix.input.checked,
    };
    // The node would accept these scopes, but the chosen permissions would have no effect.
    if (concerns("stream") && scope.streams.length === 0) throw new Error("Enter the streams that the token may use, or * for all.");
    if (concerns("tokens") && scope.tokens.length === 0) throw new Error("Enter the tokens that it may manage, or * for all.");
    if ((concerns("admin") || concerns("tokens")) && !scope.audiences.includes("admin")) {
      throw new Error(`Permissions for the cluster or for tokens need "${AUDIENCE_LABELS.admin}".`);
    }
    return { ...scope, streams: [...scope.streams, ...furtherStreams.read()] };
  };
  const submit = async () => {
    const expiresAtMs = expiry.value === "" ? own.expiresAtMs : Math.min(Date.now() + Number(expiry.value), own.expiresAtMs ?? Infinity);
    const groups = parseMatchers(consumerGroups.value);
    const rights = role.value === "" ? readOwnChoices() : readRole();
    const scope = { ...rights, ...(groups.length > 0 && { consumerGroups: groups }), expiresAtMs, limits: limits.read() };
    const hasRole = role.value !== "";
    const preview = await previewToken({ id: id.value.trim(), scope, ...(hasRole && { role: role.value }) });
    const issue = async () => {
      onIssued(await issueToken({ id: preview.id, scope: hasRole ? withOperationsOf(preview, scope) : scope }));
      dialog.close();
    };
    // The user may have dismissed the form while the node was reading it.
    if (!dialog.open) throw new Error("The token was not issued.");
    openReviewDialog(preview, issue);
    return STAY_OPEN;
  };
  const dialog = openDialog({ title: "Issue a token", content, submitLabel: "Review", isReady: () => id.value.trim() !== "", submit });
}

/** The token gets the operations that the user has reviewed. A node of an earlier release would ignore the name of their role. */
function withOperationsOf({ scope: { groups, ops, tokens } }, scope) {
  return { ...scope, groups, ops, tokens };
}

function roleSelect() {
  return element(
    "select",
    {},
    element("option", { value: "" }, "None"),
    Object.entries(ROLES).map(([role, { label }]) =>
      element("option", { value: role, disabled: !permissions.mayPassOn("roles", role) }, label),
    ),
  );
}

function matcherHint(noun, own) {
  const isEverything = own.some(({ prefix }) => prefix === "");
  const limit = isEverything ? "* alone means all." : `Yours covers ${own.map(formatMatcher).join(", ") || "none"}.`;
  return `Separate them with commas or lines. A * at the end of the ${noun} stands for any text. ${limit}`;
}

function groupsHint(own) {
  const otherwise = own === undefined ? "any group or queue on its streams" : `yours: ${formatNames(own) || "none"}`;
  return `The groups that it may join, reset or delete, and the queues that it may use besides those whose names it covers. Leave it empty for ${otherwise}.`;
}

function expirySelect(ownExpiryMs) {
  const lifetimes = LIFETIMES.filter(([, ms]) => ownExpiryMs === null || Date.now() + ms < ownExpiryMs);
  return element(
    "select",
    {},
    element("option", { value: "" }, ownExpiryMs === null ? "Never" : `With my token, ${formatInstant(ownExpiryMs)}`),
    lifetimes.map(([label, ms]) => element("option", { value: ms }, label)),
  );
}
