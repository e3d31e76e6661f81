/** The JSON form of what a handler returns or reports, and of what a step's function returns. Such values often come from a library. */
import { JobError } from "./job-error.ts";

/** Converts the members that such a value may have, although a body may not. */
export function toReturnedMember(holder: object, member: unknown, name: string): unknown {
  if (typeof member === "bigint") return String(member);
  // A parent may return what `callEach` has given it.
  if (member instanceof JobError) return { ...member, message: member.message };
  // `Promise.all` gives undefined for functions that return nothing. And a driver's result may have helper functions beside its data.
  const hasNoData = member === undefined || (typeof member === "function" && name !== "");
  if (!hasNoData) return member;
  return Array.isArray(holder) ? null : undefined;
}
