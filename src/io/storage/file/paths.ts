/** Converts between the system's paths and `file:` URLs, and compares paths. Tests pass `win32` as the system. */
import nativePaths from "node:path";

type PathSystem = typeof nativePaths;

/**
 * Returns the URL of an absolute path, such as `file:///C:/my data` on Windows. Nothing is percent-encoded, because Iceberg's readers
 * take a location literally and would look for a directory with `%20` in its name.
 */
export function formatFileUrl(path: string, system: PathSystem = nativePaths): string {
  const slashed = path.replaceAll(system.sep, "/");
  return slashed.startsWith("/") ? `file://${slashed}` : `file:///${slashed}`;
}

/** Returns the path that the text after `file://` or `sqlite://` names. Windows would take `/C:/data` for `C:\C:\data`. */
export function pathOfUrlPath(text: string, system: PathSystem = nativePaths): string {
  return system.sep === "\\" ? text.replace(/^\/(?=[a-z]:)/i, "") : text;
}

/** Whether `inner` is `outer`, or is below it. Both are absolute. */
export function containsPath(outer: string, inner: string, system: PathSystem = nativePaths): boolean {
  const path = system.relative(outer, inner);
  // The path to another drive is absolute.
  return path.split(system.sep)[0] !== ".." && !system.isAbsolute(path);
}
