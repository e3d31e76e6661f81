/** A panel that sums up some of a queue's numeric settings, and the dialog that changes them. */
import { REQUESTS } from "../../auth/permissions.js";
import { openDialog } from "../../dialogs.js";
import { element, field, setText } from "../../dom.js";
import { typedCount } from "../../typed-values.js";
import { actionButton } from "../action-button.js";
import { updateQueue } from "../api.js";

/** A field for a setting that counts. If it is left empty, there is no limit. */
export function countField(setting, label, hint = null) {
  const makeInput = (value) => element("input", { type: "text", inputmode: "numeric", placeholder: "no limit", value });
  const read = (input) => {
    const count = typedCount(input);
    if (count === 0) throw new Error(`${label}: enter at least 1, or nothing for no limit.`);
    return count;
  };
  return { setting, label, hint, makeInput, read };
}

/** A field in seconds, for a setting in milliseconds. `range` has its `min`, and perhaps a `max`, in seconds. */
export function secondsField(setting, label, range, hint = null) {
  return { setting, label, hint, ...durationInput(1000, range) };
}

/** Like `secondsField`, in hours. */
export function hoursField(setting, label, range, hint = null) {
  return { setting, label, hint, ...durationInput(3_600_000, range) };
}

function durationInput(unitMs, range) {
  const makeInput = (ms) => element("input", { type: "number", step: "any", required: true, value: ms / unitMs, ...range });
  return { makeInput, read: (input) => Math.round(unitMs * input.valueAsNumber) };
}

/**
 * `refresh` reloads the queue. `describe` and `fieldsOf` take the queue's description. A field that `limits` another setting is sent along
 * with a change of that one, so that the server checks the two as the form shows them. Returns `{ node, show(queue) }`.
 */
export function makeNumberPanel(name, refresh, { title, buttonLabel, dialogTitle, describe, fieldsOf }) {
  let shown = null;
  const open = () => {
    const fields = fieldsOf(shown).map((each) => ({ ...each, input: each.makeInput(shown[each.setting]) }));
    const submit = async ({ isChanged }) => {
      const changed = fields.filter(({ input }) => isChanged(input)).map(({ setting }) => setting);
      const sent = fields.filter(({ setting, limits }) => changed.includes(setting) || changed.includes(limits));
      const changes = sent.map(({ setting, read, input }) => [setting, read(input)]);
      if (changes.length > 0) await updateQueue(name, Object.fromEntries(changes));
      await refresh();
    };
    const content = fields.map(({ label, input, hint }) => field(label, input, hint));
    openDialog({ title: dialogTitle, content, submitLabel: "Save", submit });
  };
  const summary = element("p");
  const buttons = element("div", { class: "acts panel-buttons", hidden: true }, actionButton(buttonLabel, REQUESTS.changeQueue, open));
  const show = (queue) => {
    shown = queue;
    buttons.hidden = false;
    setText(summary, describe(queue));
  };
  return { node: element("section", { class: "panel" }, element("h2", {}, title), buttons, summary), show };
}
