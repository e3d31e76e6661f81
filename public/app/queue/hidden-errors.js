/** The panel for the setting `hideErrors`, which keeps workers' errors from those who follow a job's output through a signed URL. */

const WHEN_HIDDEN = "A signed URL of a job that dies says only that it has failed. Those who may view the queue get the whole error.";
const WHEN_SHOWN = "Anyone with a signed URL of a job's output can read the job's error and its stack.";

export const HIDDEN_ERRORS = {
  setting: "hideErrors",
  title: "Errors in outputs",
  turnOn: "Hide errors",
  turnOff: "Show errors",
  describe: (queue) => (queue.hideErrors ? WHEN_HIDDEN : WHEN_SHOWN),
};
