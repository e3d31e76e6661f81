/** The First, Previous and Next buttons of a list that is read by cursor. The cursors of earlier pages are in the history entry. */
import { element } from "../dom.js";

/** How many earlier cursors are kept for Previous. To go back further, the user starts from the first page. */
const TRAIL_MAX = 200;

/** `hrefOf(route)` links to a page of the list. */
export function makeListPager(hrefOf, navigate) {
  const first = element("button", { type: "button", disabled: true }, "First");
  const previous = element("button", { type: "button", disabled: true }, "Previous");
  const following = element("button", { type: "button", disabled: true }, "Next");
  const node = element("div", { class: "pager" }, first, previous, following);
  const show = (route, next) => {
    const { cursor } = route;
    const trail = Array.isArray(history.state?.trail) ? history.state.trail : [];
    const go = (to, newTrail) => {
      navigate(hrefOf({ ...route, cursor: to }), { state: { trail: newTrail } });
      window.scrollTo(0, 0);
    };
    first.disabled = cursor === "";
    previous.disabled = trail.length === 0;
    following.disabled = next === undefined;
    first.onclick = () => go("", []);
    previous.onclick = () => go(trail.at(-1), trail.slice(0, -1));
    following.onclick = () => go(next, [...trail, cursor].slice(-TRAIL_MAX));
  };
  return { node, show };
}
