/** Prints the CPU time of importing a module, in seconds. It fails if the module lacks the given export. */
const [specifier, name] = process.argv.slice(2);
const before = process.cpuUsage();
const module = await import(specifier);
if (module[name] === undefined) throw new Error(`${specifier} does not export ${name}`);
const { user, system } = process.cpuUsage(before);
console.log((user + system) / 1e6);
