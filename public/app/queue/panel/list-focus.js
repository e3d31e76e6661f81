/** Keeps the keyboard's focus in the panel of jobs while its rows come and go. Otherwise the next Tab would start at the top of the page. */

/** Returns `show(rowNodes)`. Call it last in each update of the panel. `fallback` returns the control to focus if no row is left. */
export function makeFocusedList(panel, list, fallback, signal) {
  /** The panel's control that has the focus, or that opened the dialog which has it. */
  let control = null;
  let rowIndex = 0;

  const noteFocus = ({ target }) => {
    if (target.closest("dialog") !== null) return;
    control = panel.contains(target) ? target : null;
    rowIndex = [...list.children].findIndex((row) => row.contains(target));
  };
  const restore = () => {
    if (control === null || document.querySelector("dialog[open]") !== null) return;
    if (control.checkVisibility()) return control.focus({ preventScroll: true });
    // The summary, and not a button, so that a repeated Enter does not act on the next job.
    const successor = list.children[Math.min(rowIndex, list.children.length - 1)]?.querySelector("summary");
    (successor ?? fallback()).focus({ preventScroll: true });
  };
  const forget = ({ target }) => {
    if (target.closest("dialog") === null && !control?.contains(target)) control = null;
  };
  document.addEventListener("focusin", noteFocus, { signal });
  document.addEventListener("pointerdown", forget, { signal });
  document.addEventListener("close", restore, { capture: true, signal });

  return (rowNodes) => {
    for (const row of [...list.children]) if (!rowNodes.includes(row)) row.remove();
    for (const [at, row] of rowNodes.entries()) {
      if (list.children[at] !== row) list.insertBefore(row, list.children[at] ?? null);
    }
    if (control !== document.activeElement || !control.checkVisibility()) restore();
    if (list.contains(control)) rowIndex = rowNodes.findIndex((row) => row.contains(control));
  };
}
