/**
 * Determines a path's file system type from Linux's `/proc/self/mountinfo`. SQLite's WAL mode needs shared memory and working
 * locks, and corrupts the database on a network file system (https://sqlite.org/wal.html, "All processes using a database must
 * be on the same host computer").
 */

export interface MountKind {
  /** `network` is shared with other hosts. `unsure` may be shared: FUSE, and file systems that pass directories into containers or VMs. */
  readonly kind: "local" | "network" | "unsure";
  /** As the kernel names it: `ext4`, `nfs4`, `fuse.sshfs`. */
  readonly fileSystem: string;
}

const NETWORK = new Set([
  "nfs",
  "nfs4",
  "cifs",
  "smb3",
  "smbfs",
  "ncpfs",
  "afs",
  "ceph",
  "glusterfs",
  "lustre",
  "beegfs",
  "gpfs",
  "ocfs2",
  "gfs2",
  "coda",
  "fuse.sshfs",
  "fuse.glusterfs",
  "fuse.s3fs",
  "fuse.rclone",
  "fuse.ceph",
  "fuse.juicefs",
  "fuse.gcsfuse",
  "fuse.goofys",
]);
const UNSURE = new Set(["fuse", "fuseblk", "9p", "virtiofs", "vboxsf", "prl_fs"]);

/** Classifies the mount that contains `path`, which must be absolute and resolved. Returns null if no mount matches. */
export function mountKindOf(mountTable: string, path: string): MountKind | null {
  let longest = -1;
  let fileSystem: string | null = null;
  for (const line of mountTable.split("\n")) {
    // id parent major:minor root mount-point options… - type source super-options
    const fields = line.split(" ");
    const separator = fields.indexOf("-");
    const escaped = fields[4];
    const type = fields[separator + 1];
    if (escaped === undefined || separator === -1 || type === undefined) continue;
    const mountPoint = unescapeMount(escaped);
    const containsPath = mountPoint === "/" || path === mountPoint || path.startsWith(`${mountPoint}/`);
    // A later mount on the same mount point hides the earlier one.
    if (containsPath && mountPoint.length >= longest) {
      longest = mountPoint.length;
      fileSystem = type;
    }
  }
  return fileSystem === null ? null : { kind: classify(fileSystem), fileSystem };
}

function classify(fileSystem: string): MountKind["kind"] {
  if (NETWORK.has(fileSystem)) return "network";
  return UNSURE.has(fileSystem) || fileSystem.startsWith("fuse.") ? "unsure" : "local";
}

/** The table escapes whitespace and backslashes as three octal digits. */
function unescapeMount(text: string): string {
  return text.replace(/\\([0-7]{3})/g, (_, digits: string) => String.fromCharCode(Number.parseInt(digits, 8)));
}
