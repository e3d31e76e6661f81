/** Takes the place of a confirmation that the node would refuse, because the stream or topic is protected. */
import { openDialog } from "../dialogs.js";
import { element } from "../dom.js";

/** `refused` completes the phrase "it cannot", as "be deleted" does. */
export function openProtectionNotice(noun, refused) {
  openDialog({
    title: `This ${noun} is protected`,
    content: element("p", {}, `It cannot ${refused}. To allow that, first turn off Protected in the ${noun}'s Settings.`),
    submitLabel: "OK",
    hasCancel: false,
    submit: () => {},
  });
}
