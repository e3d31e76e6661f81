/** One line that stands for all of the overview's panels that have nothing to report, and says what they could not see. */
import { element, setState, setText } from "../dom.js";

const ALTERNATIVES = new Intl.ListFormat("en-GB", { type: "disjunction" });

export function makeAllClear() {
  const dot = element("span", { class: "dot" });
  const text = element("span");
  const node = element("p", { class: "all-clear", hidden: true }, dot, text);
  const subjects = [];
  const gaps = [];

  const render = () => {
    const claim = [...Map.groupBy(subjects, ({ period }) => period)].flatMap(([period, group]) => {
      const labels = group.filter(({ isClear }) => isClear).map(({ label }) => label);
      return labels.length === 0 ? [] : [`No ${ALTERNATIVES.format(labels)}${period}.`];
    });
    const limits = gaps.flatMap(({ sentence }) => sentence ?? []);
    node.hidden = claim.length + limits.length === 0;
    setState(dot, limits.length === 0 ? "good" : "quiet");
    setText(text, [...claim, ...limits].join(" "));
  };
  /**
   * Hides the panel, and returns a function that takes whether it is empty. The line makes no claim about it until that is known, or if
   * only a part has been checked. `isSinceStartup` is for events that a node forgets when it stops.
   */
  const standFor = (panel, label, { isSinceStartup = false } = {}) => {
    const subject = { label, period: isSinceStartup ? " since startup" : "", isClear: false };
    subjects.push(subject);
    panel.hidden = true;
    return (isEmpty, { isAllChecked = true } = {}) => {
      subject.isClear = isEmpty && isAllChecked;
      panel.hidden = isEmpty;
      render();
    };
  };
  /** Returns a function that takes a sentence about what the claim leaves out, or null. */
  const addGap = () => {
    const gap = { sentence: null };
    gaps.push(gap);
    return (sentence) => {
      gap.sentence = sentence;
      render();
    };
  };
  return { node, standFor, addGap };
}
