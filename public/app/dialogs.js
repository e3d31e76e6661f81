/** Dialogs and toasts. Escape closes a dialog and restores the previous focus. */
import { element, field, setText, uniqueId } from "./dom.js";
import { FormChanges } from "./form-changes.js";
import { mayHaveTakenEffect } from "./lost-responses.js";
import { errorMessage } from "./requests.js";

const TOAST_MS = 6000;
const TOASTS_MAX = 4;
const IN_DOUBT_TEXT = "The request may still have taken effect.";
/** What a `submit` returns if its dialog should not close. */
export const STAY_OPEN = Symbol("stay open");

export function showToast(text) {
  const container = document.getElementById("toasts");
  const toast = element("p", { class: "toast" }, text);
  container.append(toast);
  while (container.children.length > TOASTS_MAX) container.firstElementChild.remove();
  setTimeout(() => toast.remove(), TOAST_MS);
}

/** The latest check of each node that is passed to `holdDialogFor`. */
const checks = new WeakMap();

/**
 * For a part of a dialog that shows consequences once they have loaded. Until `check` settles, the dialog says that it is checking, and
 * cannot be confirmed. `check` must show its own failure.
 */
export function holdDialogFor(node, check) {
  const setChecking = (isChecking) => {
    node.toggleAttribute("data-checking", isChecking);
    node.dispatchEvent(new Event("checkchange", { bubbles: true }));
  };
  checks.set(node, check);
  setChecking(true);
  return check.finally(() => checks.get(node) === check && setChecking(false));
}

/**
 * Opens a modal form. If `submit` throws, the form stays open and shows the error. `isReady` enables the submit button. Both receive
 * `{ isChanged, isInDoubt }`. `isChanged` takes fields, so that a form can send only what its user has changed. `isInDoubt` is true once a
 * `submit` has failed that may have taken effect, so that a repeat does not report that nothing was done.
 *
 * Only the two buttons discard what the user has typed. After Escape or a visit to another page, it returns with the dialog. `subject`
 * names what the dialog acts on, if its title and values could be the same for something else.
 */
export function openDialog(options) {
  const { title, subject = null, content, submitLabel, isDanger = false, hasCancel = true, keepsDraft = true } = options;
  // Jobs can be cancelled, so next to a button that destroys something, "Cancel" could mean either.
  const { cancelLabel = isDanger ? "Go back" : "Cancel", isReady = () => true, submit } = options;
  // Both clicks of a double click get here if the dialog loads something first.
  const opened = [...document.querySelectorAll("dialog[open]")].find((each) => each.querySelector("h2").textContent === title);
  if (opened !== undefined) return opened;

  const titleId = uniqueId("title");
  const problem = element("p", { class: "form-problem", role: "alert" });
  const action = element("button", { type: "submit", class: isDanger ? "danger" : "primary" }, submitLabel);
  const cancel = element("button", { type: "button", onclick: () => dialog.close() }, cancelLabel);
  const heading = element("h2", { id: titleId, class: "dialog-title" }, title);
  const checking = element("p", { role: "status" });
  const actions = element("div", { class: "dialog-actions" }, hasCancel && cancel, action);
  const foot = element("div", { class: "dialog-foot" }, checking, problem, actions);
  const form = element("form", { method: "dialog" }, heading, content, foot);
  const dialog = element("dialog", { "aria-labelledby": titleId }, form);
  const changes = new FormChanges(form, [title, subject]);
  const state = { isChanged: (...fields) => changes.isChanged(fields), isInDoubt: false };
  let isSending = false;
  /** Whether the user has typed something. */
  let hasDraft = false;
  const updateButton = () => {
    const isChecking = form.querySelector("[data-checking]") !== null;
    setText(checking, isChecking ? "Checking what this affects…" : "");
    checking.hidden = !isChecking;
    action.disabled = isSending || isChecking || !isReady(state);
  };
  form.addEventListener("checkchange", updateButton);
  form.addEventListener("input", () => {
    hasDraft = changes.isChanged();
    updateButton();
  });
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    if (action.disabled) return;
    isSending = true;
    updateButton();
    problem.textContent = "";
    try {
      if ((await submit(state)) !== STAY_OPEN) return dialog.close();
    } catch (error) {
      state.isInDoubt ||= mayHaveTakenEffect(error);
      const message = mayHaveTakenEffect(error) ? `${errorMessage(error)}. ${IN_DOUBT_TEXT}` : errorMessage(error);
      // The user may have closed the dialog while its request was in flight.
      if (!dialog.open) showToast(message);
      if (!dialog.open && keepsDraft) changes.keepDraft();
      problem.textContent = message;
    }
    isSending = false;
    updateButton();
  });
  ignoreRepeatedClicks(dialog, [dialog, action, cancel]);
  onClickOutside(dialog, () => hasDraft || dialog.close());
  dialog.addEventListener("cancel", ({ target }) => {
    if (target === dialog && hasDraft && keepsDraft && !isSending) changes.keepDraft();
  });
  dialog.addEventListener("close", () => dialog.remove(), { once: true });
  updateButton();
  document.body.append(dialog);
  dialog.showModal();
  if (keepsDraft) restoreDraft(changes, heading);
  return dialog;
}

/** A dialog belongs to the page that opened it. This closes all as Escape would, so that their drafts are kept. */
export function dismissDialogs() {
  for (const dialog of document.querySelectorAll("dialog[open]")) {
    dialog.dispatchEvent(new Event("cancel"));
    dialog.close();
  }
}

/** The second click of a double click that opened the dialog must neither confirm nor close it. */
function ignoreRepeatedClicks(dialog, targets) {
  const ignore = (event) => {
    if (event.detail < 2 || !targets.includes(event.target)) return;
    event.preventDefault();
    event.stopImmediatePropagation();
  };
  dialog.addEventListener("click", ignore, { capture: true });
}

/** A click inside the box has a different target. A drag across its edge does not, so both of its ends are checked. */
function onClickOutside(dialog, listener) {
  let isOutside = false;
  dialog.addEventListener("pointerdown", ({ target }) => {
    isOutside = target === dialog;
  });
  dialog.addEventListener("pointerup", ({ target }) => {
    isOutside &&= target === dialog;
  });
  dialog.addEventListener("click", ({ target }) => {
    if (isOutside && target === dialog) listener();
  });
}

function restoreDraft(changes, heading) {
  const onclick = () => {
    changes.undo();
    notice.remove();
  };
  const text = element("span");
  const notice = element(
    "p",
    { class: "draft-notice", role: "status" },
    text,
    element("button", { type: "button", onclick }, "Start over"),
  );
  changes.restoreDraft((missingLabels) => {
    const exception =
      missingLabels.length === 0 ? "" : ` Not restored, because the form does not show them yet: ${missingLabels.join(", ")}.`;
    text.textContent = `This has what you typed earlier, and did not send.${exception}`;
    heading.after(notice);
  });
}

/** Opens a confirmation dialog whose button is enabled only after the user types the exact name of the stream or topic. */
export function confirmByName({ title, name, noun = "stream", consequence, fields = [], submitLabel, isReady = () => true, submit }) {
  const typed = element("input", { type: "text", autocomplete: "off", autocapitalize: "off", spellcheck: "false", class: "mono" });
  const content = [
    element("p", {}, consequence),
    ...fields,
    element("p", { class: "name-to-type" }, element("code", {}, name)),
    field(`Type the name of the ${noun} to confirm`, typed),
  ];
  const isConfirmed = (state) => (typed.value === name || typed.value.trim() === name) && isReady(state);
  // A confirmation is never filled in beforehand.
  return openDialog({ title, content, submitLabel, isDanger: true, keepsDraft: false, isReady: isConfirmed, submit });
}
