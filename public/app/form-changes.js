/**
 * Tells which fields of a dialog's form the user has changed, and keeps those of a dismissed dialog for when it is opened again. A value
 * returns only to the field with the same key (`withDraftKey`). Fields come and go, so neither a place in the form nor a label will do.
 */
import { UserDrafts } from "./auth/user-drafts.js";

const DRAFTS_MAX = 20;

/** Each is a list of `{ key, label, state }`. They may hold a secret, so they are never stored. */
const drafts = new UserDrafts();

export class FormChanges {
  #form;
  /** The value of each field when it appeared. */
  #initial = new Map();
  #draftKey;
  /** The part of a restored draft whose fields have not appeared yet. */
  #pending = [];
  #onRestore = () => {};

  /** `identity` tells this form from the others on its page. A draft returns only to a form that starts with the same values. */
  constructor(form, identity) {
    this.#form = form;
    this.#draftKey = JSON.stringify([location.hash.split("?")[0], identity, this.#fields().map(stateOf)]);
    new MutationObserver(() => this.#restorePending()).observe(form, { childList: true, subtree: true });
  }

  /** Whether any of the fields has a new value. */
  isChanged(fields = this.#fields()) {
    return fields.some((field) => this.#initial.has(field) && stateOf(field) !== this.#initial.get(field));
  }

  keepDraft() {
    const changed = this.#fields().filter((field) => this.isChanged([field]));
    // A value without a key of its own is never restored, but the notice names its field.
    const keyOf = (field) => (this.#fieldWithKey(field.dataset.draftKey) === field ? field.dataset.draftKey : null);
    const draft = [...changed.map((field) => ({ key: keyOf(field), label: labelOf(field), state: stateOf(field) })), ...this.#pending];
    if (draft.length > 0) drafts.set(this.#draftKey, draft);
    if (drafts.size > DRAFTS_MAX) drafts.delete(drafts.keys().next().value);
  }

  /** If there is a draft, calls `onRestore` with the labels of its fields that the form lacks, and again whenever one appears. */
  restoreDraft(onRestore) {
    this.#pending = drafts.get(this.#draftKey) ?? [];
    drafts.delete(this.#draftKey);
    this.#onRestore = onRestore;
    if (this.#pending.length > 0 && !this.#restorePending()) this.#report();
  }

  undo() {
    this.#pending = [];
    for (const [field, state] of this.#initial) {
      if (this.isChanged([field])) enter(field, state);
    }
  }

  /** Returns true if it has restored a field. One choice may bring up the fields of the next ones. */
  #restorePending() {
    const before = this.#pending;
    this.#fields();
    this.#pending = before.filter(({ key, state }) => {
      const field = this.#fieldWithKey(key);
      if (field === null || !isOffered(field, state)) return true;
      enter(field, state);
      field.closest("details")?.setAttribute("open", "");
      return false;
    });
    const hasRestored = this.#pending.length < before.length;
    if (hasRestored) this.#report();
    return hasRestored;
  }

  #report() {
    this.#onRestore([...new Set(this.#pending.map(({ label }) => label))]);
  }

  /** Returns null unless exactly one field has the key. */
  #fieldWithKey(key) {
    const fields = this.#fields().filter(({ dataset }) => dataset.draftKey !== undefined && dataset.draftKey === key);
    return fields.length === 1 ? fields[0] : null;
  }

  /** Also notes the values of those that are new. */
  #fields() {
    const fields = [...this.#form.querySelectorAll("input:not([type=file], [type=hidden]), textarea, select")];
    for (const field of fields) {
      if (!this.#initial.has(field)) this.#initial.set(field, stateOf(field));
    }
    return fields;
  }
}

/** A checkbox is named by its group, because other groups may have one with the same label. */
function labelOf(field) {
  const group = field.type === "checkbox" ? field.closest("fieldset")?.querySelector("legend") : null;
  return (group ?? field.labels[0])?.textContent ?? field.ariaLabel ?? "";
}

function isCheckable(field) {
  return field.type === "checkbox" || field.type === "radio";
}

function stateOf(field) {
  return isCheckable(field) ? field.checked : field.value;
}

function isOffered(field, state) {
  return !field.disabled && (field.options === undefined || [...field.options].some(({ value }) => value === state));
}

/** Sets a field as the user would, so that its listeners run. A radio button is cleared by choosing another. */
function enter(field, state) {
  if (field.type === "radio" && !state) return;
  field[isCheckable(field) ? "checked" : "value"] = state;
  for (const type of ["input", "change"]) field.dispatchEvent(new Event(type, { bubbles: true }));
}
