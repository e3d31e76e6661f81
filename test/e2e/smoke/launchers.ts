/** Prepares Debian 12 on x64 to run the executables of other platforms. Everything but Debian's packages goes into a scratch directory. */
import { copyFileSync, existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";

export const DEBIAN_PACKAGES = [
  "unzip",
  "musl",
  "binutils",
  "qemu-user-static",
  "libc6-arm64-cross",
  "libstdc++6-arm64-cross",
  "binutils-aarch64-linux-gnu",
  "wine",
  "wine64",
  "binutils-mingw-w64-x86-64",
];

export interface Launcher {
  /** The words before the executable. */
  readonly words: readonly string[];
  readonly stop?: () => Promise<void>;
}

interface Architecture {
  /** As in the names of musl's files and of the binutils. */
  readonly name: "x86_64" | "aarch64";
  readonly libraries: string;
  readonly glibcLoader: string;
}

const X64: Architecture = { name: "x86_64", libraries: "/usr/lib/x86_64-linux-gnu", glibcLoader: "ld-linux-x86-64.so.2" };
const ARM64: Architecture = { name: "aarch64", libraries: "/usr/aarch64-linux-gnu/lib", glibcLoader: "ld-linux-aarch64.so.1" };

/** What Debian's C++ libraries import, and musl lacks. Bun uses no part of them that needs these to work. */
const GLIBC_FUNCTIONS = [
  "arc4random",
  "__strftime_l",
  "__cxa_thread_atexit_impl",
  "_dl_find_object",
  "__cpu_indicator_init",
  "__getauxval",
];
const GLIBC_VARIABLES = ["__libc_single_threaded", "__cpu_model"];

export async function native(): Promise<Launcher> {
  return { words: [] };
}

/** The oldest CPU that Bun supports. It has no AVX. */
export async function nehalem(): Promise<Launcher> {
  return { words: ["qemu-x86_64-static", "-cpu", "Nehalem"] };
}

export async function arm64(): Promise<Launcher> {
  return { words: ["qemu-aarch64-static", "-L", "/usr/aarch64-linux-gnu"] };
}

export async function muslX64(scratch: string): Promise<Launcher> {
  const libraries = await makeMuslLibraries(X64, "/lib/ld-musl-x86_64.so.1", scratch);
  return { words: ["env", `LD_LIBRARY_PATH=${libraries}`] };
}

export async function muslArm64(scratch: string): Promise<Launcher> {
  // apt gets package lists of its own, so that the system needs no second architecture.
  const lists = join(scratch, "lists");
  mkdirSync(join(lists, "partial"), { recursive: true });
  const settings = ["APT::Architecture=arm64", "APT::Architectures=arm64", `Dir::State::Lists=${lists}`, `Dir::Cache=${scratch}`];
  const options = settings.flatMap((setting) => ["--option", setting]);
  await Bun.$`apt-get ${options} update && apt-get ${options} download musl:arm64 && dpkg-deb --extract musl_*.deb .`.cwd(scratch).quiet();
  const libraries = await makeMuslLibraries(ARM64, join(scratch, "lib/ld-musl-aarch64.so.1"), scratch);
  // Unlike those for x64, these C++ libraries do not ask for glibc's loader.
  const variables = [`LD_LIBRARY_PATH=${libraries}`, `LD_PRELOAD=${ARM64.glibcLoader}`];
  return { words: ["qemu-aarch64-static", "-L", scratch, ...variables.flatMap((variable) => ["-E", variable])] };
}

/**
 * Debian has no C++ libraries for musl. Those for glibc load under it once a small library defines the symbols that they miss.
 * It takes the name of glibc's loader. Returns the directory of the libraries.
 */
async function makeMuslLibraries({ name, libraries, glibcLoader }: Architecture, musl: string, scratch: string): Promise<string> {
  const directory = join(scratch, "libraries");
  mkdirSync(directory);
  symlinkSync(musl, join(directory, `libc.musl-${name}.so.1`));
  for (const file of ["libstdc++.so.6", "libgcc_s.so.1"]) copyFileSync(join(libraries, file), join(directory, file));
  const functions = GLIBC_FUNCTIONS.map((symbol) => `.text\n.globl ${symbol}\n.type ${symbol}, %function\n${symbol}: ret\n`);
  const variables = GLIBC_VARIABLES.map((symbol) => `.comm ${symbol}, 16\n`);
  writeFileSync(join(directory, "glibc.s"), [...functions, ...variables].join(""));
  await Bun.$`${name}-linux-gnu-as glibc.s -o glibc.o && ${name}-linux-gnu-ld --shared glibc.o -o ${glibcLoader}`.cwd(directory);
  return directory;
}

/**
 * Bun calls `DiscardVirtualMemory`, which Windows 10 has and Wine 8 lacks. The call only gives up the contents of unused pages. So the
 * unpacked copy imports another function in its place, which changes nothing and returns 0, the code for success.
 */
function replaceMissingImport(executable: string): void {
  const missingName = "DiscardVirtualMemory\0";
  const bytes = readFileSync(executable);
  for (let at = bytes.indexOf(missingName); at !== -1; at = bytes.indexOf(missingName, at)) bytes.write("IsDebuggerPresent\0", at);
  writeFileSync(executable, bytes);
}

export async function wine(scratch: string, executable: string): Promise<Launcher> {
  replaceMissingImport(executable);
  const prefix = join(scratch, "prefix");
  // The overrides keep Wine from downloading Mono and Gecko.
  const environment = ["env", `WINEPREFIX=${prefix}`, "WINEDLLOVERRIDES=mscoree,mshtml=", "WINEDEBUG=-all"];
  const runDetached = (...words: string[]) => Bun.spawn([...environment, ...words], { stdio: ["ignore", "ignore", "ignore"] }).exited;
  if ((await runDetached("wine", "winecfg", "-v", "win10")) !== 0) throw new Error(`winecfg cannot set up ${prefix}`);
  // Wine 8 lacks this library, without which Bun exits at once.
  const library = join(prefix, "drive_c/windows/system32/bcryptprimitives.dll");
  if (!existsSync(library)) {
    writeFileSync(join(scratch, "exports.def"), "LIBRARY bcryptprimitives.dll\nEXPORTS\nProcessPrng = advapi32.SystemFunction036\n");
    await Bun.$`x86_64-w64-mingw32-as /dev/null -o empty.o && x86_64-w64-mingw32-ld --shared -e 0 empty.o exports.def -o ${library}`.cwd(
      scratch,
    );
  }
  return {
    words: [...environment, "wine"],
    // This ends only the processes of this prefix.
    stop: async () => void (await runDetached("wineserver", "--kill")),
  };
}
