/** Tells the streams that queues create for the output of jobs from those that users create. */

/** The last part has the form of a job's reference. */
const JOB_OUTPUT_NAME = /\/output\/[0-9a-z]{1,7}(?:-\d{1,15}){3}$/;

export function isJobOutputName(name: string): boolean {
  return JOB_OUTPUT_NAME.test(name);
}

/** Returns the start of an output's name, which all outputs of its queue share. It ends with the queue's id and a hyphen. */
export function prefixOfJobOutput(name: string): string {
  return name.slice(0, name.indexOf("-", name.lastIndexOf("/")) + 1);
}
