/** Reads the load commands of a 64-bit executable for macOS, and removes its code signature. */

const MAGIC = 0xfeedfacf;
const HEADER_BYTES = 32;
const COMMAND_COUNT_AT = 16;
const COMMANDS_BYTES_AT = 20;
const LC_SEGMENT_64 = 0x19;
const LC_CODE_SIGNATURE = 0x1d;
const LC_BUILD_VERSION = 0x32;
/** Offsets of the oldest version of macOS, in the command with the build's versions. */
const MINIMUM_OS = { minor: 13, major: 14 };
/** Offsets in a segment's command. */
const SEGMENT = { name: 8, fileOffset: 40, fileSize: 48 };
/** Offsets in the signature's command. */
const SIGNATURE = { dataOffset: 8, dataSize: 12 };
/** Offsets in the signature, whose first entry is the code directory. Unlike the commands, it is big-endian. */
const FIRST_ENTRY_OFFSET_AT = 16;
const DIRECTORY = { hashOffset: 16, codeLimit: 32, pageBytesLog2: 39 };
const SHA256_BYTES = 32;

interface LoadCommand {
  readonly type: number;
  readonly bytes: Buffer;
}

/** Returns the oldest version of macOS that starts the executable. */
export function minimumMacOs(file: Buffer): { major: number; minor: number } {
  const command = loadCommands(file).find(({ type }) => type === LC_BUILD_VERSION);
  if (command === undefined) throw new Error("the executable names no minimum version of macOS");
  return { major: command.bytes.readUInt16LE(MINIMUM_OS.major), minor: command.bytes.readUInt8(MINIMUM_OS.minor) };
}

/** `valid` means that the signature has the hash of every page before it. */
export function signatureState(file: Buffer): "none" | "valid" | "invalid" {
  const command = loadCommands(file).find(({ type }) => type === LC_CODE_SIGNATURE);
  if (command === undefined) return "none";
  const code = file.subarray(0, command.bytes.readUInt32LE(SIGNATURE.dataOffset));
  const signature = file.subarray(code.length);
  const directory = signature.subarray(signature.readUInt32BE(FIRST_ENTRY_OFFSET_AT));
  if (directory.readUInt32BE(DIRECTORY.codeLimit) !== code.length) return "invalid";
  const hashes = directory.subarray(directory.readUInt32BE(DIRECTORY.hashOffset));
  const pageBytes = 2 ** directory.readUInt8(DIRECTORY.pageBytesLog2);
  for (let page = 0; page * pageBytes < code.length; page++) {
    const hash = Bun.CryptoHasher.hash("sha256", code.subarray(page * pageBytes, (page + 1) * pageBytes));
    if (!hash.equals(hashes.subarray(page * SHA256_BYTES, (page + 1) * SHA256_BYTES))) return "invalid";
  }
  return "valid";
}

/** Returns a copy without the signature. A linker puts it last, both among the commands and in the file. */
export function withoutSignature(original: Buffer): Buffer {
  const file = Buffer.from(original);
  const commands = loadCommands(file);
  const signature = commands.at(-1);
  const linkEdit = commands.find(({ type, bytes }) => type === LC_SEGMENT_64 && bytes.indexOf("__LINKEDIT\0") === SEGMENT.name);
  if (signature?.type !== LC_CODE_SIGNATURE || linkEdit === undefined) throw new Error("the last load command is not a signature");
  const start = signature.bytes.readUInt32LE(SIGNATURE.dataOffset);
  if (start + signature.bytes.readUInt32LE(SIGNATURE.dataSize) !== file.length) throw new Error("the signature does not end the file");
  linkEdit.bytes.writeBigUInt64LE(BigInt(start) - linkEdit.bytes.readBigUInt64LE(SEGMENT.fileOffset), SEGMENT.fileSize);
  file.writeUInt32LE(commands.length - 1, COMMAND_COUNT_AT);
  file.writeUInt32LE(file.readUInt32LE(COMMANDS_BYTES_AT) - signature.bytes.length, COMMANDS_BYTES_AT);
  signature.bytes.fill(0);
  return file.subarray(0, start);
}

/** The commands share their memory with the file. */
function loadCommands(file: Buffer): LoadCommand[] {
  if (file.readUInt32LE(0) !== MAGIC) throw new Error("the file is not a 64-bit Mach-O executable");
  const commands: LoadCommand[] = [];
  for (let at = HEADER_BYTES; commands.length < file.readUInt32LE(COMMAND_COUNT_AT); ) {
    const size = file.readUInt32LE(at + 4);
    commands.push({ type: file.readUInt32LE(at), bytes: file.subarray(at, at + size) });
    at += size;
  }
  return commands;
}
