/** The overview's alert about the typed columns in which values have recently become null. */
import { element, renderWhenChanged } from "../dom.js";
import { formatNumberOf } from "../format.js";
import { streamHref } from "../routes.js";

const LINES_MAX = 10;

export function makeMisfits() {
  const alert = element("ul", { class: "alert misfits-alert", role: "alert", hidden: true });
  const show = (_feed, report) => {
    const misfits = report?.misfits ?? [];
    const restCount = misfits.length - LINES_MAX;
    renderWhenChanged(alert, misfits, () => [
      ...misfits.slice(0, LINES_MAX).map(misfitLine),
      ...(restCount > 0
        ? [element("li", {}, `Values have also become null in at least ${formatNumberOf(restCount, "other column")}.`)]
        : []),
    ]);
    alert.hidden = misfits.length === 0;
  };
  return { alert, show };
}

/** The count is 0 at the start of a backfill, which counts again. */
function misfitLine({ stream, count, message }) {
  const link = element("a", { href: streamHref(stream, { view: "details" }) }, stream);
  return element("li", {}, "In ", link, `${count === 0 ? "" : `, for ${formatNumberOf(count, "row")}`}: ${message}.`);
}
