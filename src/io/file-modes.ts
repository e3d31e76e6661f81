/** The permissions of new files and directories. The umask can only narrow them, and Windows ignores them. */

export interface Modes {
  readonly directory: number;
  readonly file: number;
}

/** For everything that a node, a backup or a restore stores. */
export const PRIVATE_MODES: Modes = { directory: 0o700, file: 0o600 };
/** For exported files, which other programs read, often as another user. The umask alone decides. */
export const EXPORT_MODES: Modes = { directory: 0o777, file: 0o666 };

const GROUP_AND_OTHERS_SEARCH = 0o011;

/** The mode of a directory that may have exported files below it. Other users can pass through it, even if they cannot list it. */
export function passable(directoryMode: number): number {
  return directoryMode | GROUP_AND_OTHERS_SEARCH;
}
