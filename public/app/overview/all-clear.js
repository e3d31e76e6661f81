/** One line that stands for all of the overview's panels that have nothing to report. */
import { element, setText } from "../dom.js";

const ALTERNATIVES = new Intl.ListFormat("en-GB", { type: "disjunction" });

export function makeAllClear() {
  const text = element("span");
  const node = element("p", { class: "all-clear", hidden: true }, element("span", { class: "dot", "data-state": "good" }), text);
  const subjects = [];

  /** Hides the panel, and returns a function that takes whether it is empty. Until that is known, the line makes no claim about it. */
  const standFor = (panel, label) => {
    const subject = { label, isEmpty: false };
    subjects.push(subject);
    panel.hidden = true;
    return (isEmpty) => {
      subject.isEmpty = isEmpty;
      panel.hidden = isEmpty;
      const labels = subjects.filter((each) => each.isEmpty).map((each) => each.label);
      node.hidden = labels.length === 0;
      setText(text, `No ${ALTERNATIVES.format(labels)}.`);
    };
  };
  return { node, standFor };
}
