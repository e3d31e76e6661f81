/** Finds the control groups of this process, whose files hold its limits. */

import { readFileSync } from "node:fs";
import { posix } from "node:path";

/** Returns a file's text, or null if it cannot be read. */
export type ReadText = (path: string) => string | null;

/** A tree of control groups. Version 1 has one for each controller, and version 2 one for all. */
export interface Hierarchy {
  /** Whether a line of `/proc/self/cgroup` with these controllers names the process's group in this tree. */
  isGroup(controllers: string): boolean;
  isMount(type: string, options: string): boolean;
}

export const VERSION_2_HIERARCHY: Hierarchy = {
  isGroup: (controllers) => controllers === "",
  isMount: (type) => type === "cgroup2",
};

export function version1Hierarchy(controller: string): Hierarchy {
  return {
    isGroup: (controllers) => controllers.split(",").includes(controller),
    isMount: (type, options) => type === "cgroup" && options.split(",").includes(controller),
  };
}

/** Returns the directories from the topmost visible group down to that of this process. */
export function directoriesOf(hierarchy: Hierarchy, read: ReadText): string[] {
  const group = groupOf(hierarchy, read);
  if (group === null) return [];
  for (const line of linesOf(read("/proc/self/mountinfo"))) {
    const [mount = "", fileSystem = ""] = line.split(" - ");
    const [type = "", , options = ""] = fileSystem.split(" ");
    if (!hierarchy.isMount(type, options)) continue;
    // Without a cgroup namespace, a container sees the full path of its group, but only that group is mounted.
    const [root = "/", mountPoint = ""] = mount.split(" ").slice(3).map(unescapeMountField);
    const names = posix.relative(root, group).split("/").filter(Boolean);
    if (names[0] === "..") continue;
    return [mountPoint, ...names.map((_, at) => posix.join(mountPoint, ...names.slice(0, at + 1)))];
  }
  return [];
}

function groupOf(hierarchy: Hierarchy, read: ReadText): string | null {
  for (const line of linesOf(read("/proc/self/cgroup"))) {
    const match = /^\d+:(?<controllers>[^:]*):(?<path>\/.*)$/.exec(line)?.groups;
    if (match !== undefined && hierarchy.isGroup(match.controllers ?? "")) return match.path ?? null;
  }
  return null;
}

/** The kernel writes spaces and backslashes in these fields as octal escapes. The names of systemd's units often have a backslash. */
function unescapeMountField(field: string): string {
  return field.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8)));
}

function linesOf(text: string | null): string[] {
  return text?.split("\n") ?? [];
}

export function readText(path: string): string | null {
  try {
    return readFileSync(path, "utf8");
  } catch {
    // Other systems have none of these files, and the root group has no limits.
    return null;
  }
}
