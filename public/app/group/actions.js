/** The dialogs that reset and delete a group. The node refuses to delete one that has members; for a reset, this page checks that. */

import { confirmByName, showToast } from "../dialogs.js";
import { choiceRow, element, field, setText } from "../dom.js";
import { formatCount, formatNumberOf } from "../format.js";
import { nodeNowMs } from "../node-clock.js";
import { rememberPage } from "../pages/page-parts.js";
import { makeTimeInput } from "../pages/record-controls.js";
import { errorMessage, RequestError, UnreachableError } from "../requests.js";
import { groupsHref } from "../routes.js";
import { typedCount } from "../typed-values.js";
import { commitOffsets, deleteGroup, describeGroup, readOffsets } from "./api.js";
import { firstUncommittedOffset, formatTotalLag } from "./lag.js";
import { describeEffect, planMoves, rangesOfMoves, unitsOfNames } from "./reset-plan.js";
import { parseUnit, unitNoun } from "./units.js";

const TARGETS = [
  ["start", "Start"],
  ["end", "End"],
  ["time", "Time"],
];
const MEANINGS = {
  start: "The group continues with the oldest record.",
  end: "The group continues after the newest record.",
};
const FUTURE_NOTE = "That time is in the future, so the group moves to the present end, and reads all that is appended from now on.";
/** Counting takes requests for each partition, so it waits until the user pauses. */
const COUNT_DELAY_MS = 200;
const RECOUNT_DELAY_MS = 2000;

/** Resets one of the group's `units`, or if that is null, whole streams and topics. */
export async function openResetDialog(name, group, unit, onDone) {
  const time = makeTimeInput();
  const offset = element("input", { type: "text", inputmode: "numeric", autocomplete: "off" });
  const fields = { time: field("From time", time, "The group continues with the first record from this local time on") };
  const isStillOnPage = rememberPage();
  const names = unit === null ? await namesOf(name, group) : [];
  if (!isStillOnPage()) return;
  const everything = element("option", { value: "" }, "All of the group's streams and topics");
  const scope = element(
    "select",
    {},
    names.length > 1 && everything,
    names.map((each) => element("option", { value: each }, each)),
  );
  if (unit !== null) {
    const current = firstUncommittedOffset(unit);
    offset.value = String(unit.lag > 0 ? current + 1 : current);
    const hint = unit.lag > 0 ? `The group is at ${formatCount(current)}, so ${formatCount(current + 1)} skips one record` : null;
    fields.offset = field("Next offset to read", offset, hint);
  }
  let target = unit === null ? "start" : "offset";
  const targetField = () => fields[target] ?? element("p", {}, MEANINGS[target]);
  const slot = element("div", {}, targetField());
  const targets = choiceRow("Reset to", unit === null ? TARGETS : [...TARGETS, ["offset", "Offset"]], target, (chosen) => {
    target = chosen;
    slot.replaceChildren(targetField());
    // The radio button's own input event came before the target changed.
    slot.dispatchEvent(new Event("input", { bubbles: true }));
  });

  const preview = makePreview(async (signal) => {
    const to = { target, sinceMs: new Date(time.value).getTime(), offset: target === "offset" ? typedCount(offset) : null };
    if (target === "time" && Number.isNaN(to.sinceMs)) throw new Error("Enter a complete date and time.");
    if (target === "offset" && to.offset === null) throw new Error("Enter an offset.");
    const chosen = scope.value === "" ? names : [scope.value];
    const units = unit === null ? await unitsOfNames(chosen) : [{ unit: unit.unit, ...parseUnit(unit.unit, new Set()) }];
    const moves = await planMoves(units, to, signal);
    if (moves.length === 0) throw new Error("The group has no stream to reset.");
    const ranges = rangesOfMoves(moves, await requireGroup(name), await readOffsets(name));
    const effect = await describeEffect(ranges, signal);
    return { moves, ranges, effect, note: target === "time" && to.sinceMs > nodeNowMs() ? FUTURE_NOTE : "" };
  });
  for (const part of [scope, slot]) part.addEventListener("input", preview.update);
  const dialog = confirmByName({
    title: unit === null ? "Reset this group" : `Reset one ${unitNoun({ ...group, units: [unit] })}`,
    name,
    noun: "group",
    consequence: "This overwrites the group's committed offsets. It deletes no record, and changes no other group.",
    fields: [
      membersWarning(group),
      unit === null ? field("Streams", scope) : element("p", { class: "name-to-type" }, element("code", {}, unit.unit)),
      targets,
      slot,
      preview.node,
    ],
    submitLabel: "Reset",
    isReady: () => preview.plan !== null,
    submit: async () => {
      const { moves, ranges } = preview.plan;
      const committed = await readOffsets(name);
      const current = await requireGroup(name);
      if (current.members.length > 0)
        throw new Error("The group still has members, which would overwrite the new offsets. Stop them first.");
      if (JSON.stringify(rangesOfMoves(moves, current, committed)) !== JSON.stringify(ranges)) {
        preview.update();
        throw new Error("The group has moved since its records were counted. Check the new count, and confirm again.");
      }
      await commitOffsets(name, Object.fromEntries(moves.map((move) => [move.unit, { position: move.position }])));
      const previous = committed[unit?.unit]?.position;
      showToast(
        `Reset ${formatNumberOf(moves.length, "offset")} of ${name}${previous === undefined ? "" : `. It was at ${formatCount(previous)}`}`,
      );
      onDone();
    },
  });
  dialog.addEventListener("close", preview.stop);
  preview.update();
}

/** Shows the effect of `makePlan(signal)`. Its `plan` is null unless that effect is on the screen. */
function makePreview(makePlan) {
  const node = element("p", { class: "warning reset-effect", role: "status" });
  let counting = new AbortController();
  let timer = null;
  const count = async (signal) => {
    const [{ value: plan = null, reason }] = await Promise.allSettled([makePlan(signal)]);
    if (signal.aborted) return;
    preview.plan = plan;
    if (isOutage(reason)) timer = setTimeout(count, RECOUNT_DELAY_MS, signal);
    setText(node, plan === null ? describeFailure(reason) : `${plan.effect} ${plan.note}`.trim());
    // The dialog checks whether it is ready after each input.
    node.dispatchEvent(new Event("input", { bubbles: true }));
  };
  const stop = () => {
    clearTimeout(timer);
    counting.abort();
  };
  const update = () => {
    stop();
    counting = new AbortController();
    preview.plan = null;
    setText(node, "Counting the records…");
    timer = setTimeout(count, COUNT_DELAY_MS, counting.signal);
  };
  const preview = { node, plan: null, update, stop };
  return preview;
}

function isOutage(error) {
  return error instanceof UnreachableError || (error instanceof RequestError && error.status >= 500);
}

function describeFailure(error) {
  return isOutage(error) ? `The records cannot be counted now: ${errorMessage(error)}. Trying again…` : errorMessage(error);
}

export async function openDeleteGroupDialog(name, group, navigate) {
  const isStillOnPage = rememberPage();
  const committed = await readOffsets(name).catch(() => null);
  if (!isStillOnPage()) return;
  const offsets = committed === null ? "committed offsets" : formatNumberOf(Object.keys(committed).length, "committed offset");
  confirmByName({
    title: "Delete this group",
    name,
    noun: "group",
    consequence:
      `This permanently deletes the group and its ${offsets}, so its consumers lose their place. Its lag is ${formatTotalLag(group.units)}. ` +
      "The records stay, unless a queue has kept them only for this group.",
    fields: [membersWarning(group)],
    submitLabel: "Delete permanently",
    submit: async () => {
      await deleteGroup(name);
      showToast(`Deleted ${name}`);
      navigate(groupsHref());
    },
  });
}

function membersWarning({ members }) {
  return (
    members.length > 0 &&
    element("p", { class: "warning" }, `The group has ${formatNumberOf(members.length, "member")}. Stop its consumers first.`)
  );
}

async function requireGroup(name) {
  const group = await describeGroup(name);
  if (group === null) throw new Error("The group has been deleted.");
  return group;
}

/** A topic whose segments are all finished has offsets, but no units. */
async function namesOf(name, { units }) {
  const committed = await readOffsets(name).catch(() => ({}));
  return [...new Set([...units.map(({ unit }) => unit), ...Object.keys(committed)].map((unit) => parseUnit(unit, new Set()).name))].sort();
}
