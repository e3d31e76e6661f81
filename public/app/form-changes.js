/** Tells which fields of a dialog's form the user has changed, and keeps those of a dismissed dialog for when it is opened again. */
import { session } from "./auth/session.js";

const DRAFTS_MAX = 20;

/** The changed values of dismissed forms, by their fields' positions. They may hold a secret, so they are never stored. */
const drafts = new Map();
session.addEventListener("logout", () => drafts.clear());

export class FormChanges {
  #form;
  /** The value of each field when the form was opened. */
  #initial;
  #draftKey;

  /** `identity` tells this form from the others on its page. A draft returns only to a form that starts with the same values. */
  constructor(form, identity) {
    this.#form = form;
    this.#initial = new Map(this.#fields().map((field) => [field, stateOf(field)]));
    this.#draftKey = JSON.stringify([location.hash.split("?")[0], identity, [...this.#initial.values()]]);
  }

  /** Whether any of the fields has a new value. One that was added after the form was opened counts once it is filled in. */
  isChanged(fields = this.#fields()) {
    return fields.some((field) => stateOf(field) !== (this.#initial.get(field) ?? (isCheckable(field) ? false : "")));
  }

  keepDraft() {
    const changed = [...this.#initial.keys()].flatMap((field, at) => (this.isChanged([field]) ? [[at, stateOf(field)]] : []));
    if (changed.length > 0) drafts.set(this.#draftKey, changed);
    if (drafts.size > DRAFTS_MAX) drafts.delete(drafts.keys().next().value);
  }

  /** Returns true if there was a draft. */
  restoreDraft() {
    const fields = [...this.#initial.keys()];
    const changed = drafts.get(this.#draftKey) ?? [];
    drafts.delete(this.#draftKey);
    for (const [at, state] of changed) enter(fields[at], state);
    return changed.length > 0;
  }

  undo() {
    for (const [field, state] of this.#initial) {
      if (this.isChanged([field])) enter(field, state);
    }
  }

  #fields() {
    return [...this.#form.querySelectorAll("input:not([type=file]), textarea, select")];
  }
}

function isCheckable(field) {
  return field.type === "checkbox" || field.type === "radio";
}

function stateOf(field) {
  return isCheckable(field) ? field.checked : field.value;
}

/** Sets a field as the user would, so that its listeners run. A radio button is cleared by choosing another. */
function enter(field, state) {
  if (field.type === "radio" && !state) return;
  field[isCheckable(field) ? "checked" : "value"] = state;
  for (const type of ["input", "change"]) field.dispatchEvent(new Event(type, { bubbles: true }));
}
