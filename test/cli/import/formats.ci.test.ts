/** `pico import` of files as people save them, against a real node. */
import { describe, expect, setDefaultTimeout, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parquetWriteBuffer } from "hyparquet-writer";
import { CLI_LINE_BYTES_MAX } from "../../../src/cli/append/input-lines.ts";
import { textOf, useFileCommands } from "../file-commands.ts";

setDefaultTimeout(180_000);
const { client, pico, recordsOf, write } = useFileCommands();

let streamCount = 0;

/** Imports into a new stream. Returns its records as `key body`. */
async function importPaths(words: string) {
  const name = `/s${streamCount++}`;
  await client().stream(name).create();
  const { exitCode, errors } = await pico(`import ${name} ${words}`);
  return { exitCode, errors, records: (await recordsOf(name)).map(({ key, body }) => `${textOf(key)} ${textOf(body)}`) };
}

function importFile(name: string, content: string | Uint8Array, flags = "") {
  write(name, content);
  return importPaths(`${name} ${flags}`.trim());
}

const rejected = (message: string) => ({ exitCode: 1, records: [], errors: expect.stringContaining(message) });
const utf16 = (text: string) => Buffer.from(text, "utf16le");

describe("CSV", () => {
  const CLEAN = 'id,name,note\n007,Zoë,"1,5"\n8,"A ""B""","two\nlines"\n9,5" disk,\n';
  const SEMICOLONS = 'id;name;note\n007;Zoë;1,5\n8;"A ""B""";"two\nlines"\n9;5" disk;\n';
  const RECORDS = [
    '007 {"id":"007","name":"Zoë","note":"1,5"}',
    '8 {"id":"8","name":"A \\"B\\"","note":"two\\nlines"}',
    '9 {"id":"9","name":"5\\" disk","note":""}',
  ];

  test.each<[string, string | Uint8Array, string?]>([
    ["a clean file", CLEAN],
    ["gzip", Bun.gzipSync(CLEAN)],
    ["gzip in two members", Buffer.concat([Bun.gzipSync(CLEAN.slice(0, 20)), Bun.gzipSync(CLEAN.slice(20))])],
    ["gzip with padding", Buffer.concat([Bun.gzipSync(CLEAN), Buffer.alloc(512)])],
    ["zstd", Bun.zstdCompressSync(CLEAN)],
    ["zstd in two frames", Buffer.concat([Bun.zstdCompressSync(CLEAN.slice(0, 20)), Bun.zstdCompressSync(CLEAN.slice(20))])],
    ["a byte order mark", `\ufeff${CLEAN}`],
    ["CRLF between its rows", CLEAN.replace(/\n(?!lines)/g, "\r\n")],
    ["CR between its rows", CLEAN.replace(/\n(?!lines)/g, "\r")],
    ["no final line ending", CLEAN.trimEnd()],
    ["UTF-16LE with tabs", utf16(`\ufeff${SEMICOLONS.replaceAll(";", "\t")}`)],
    ["UTF-16BE without a byte order mark", utf16(CLEAN).swap16(), "--encoding utf-16be"],
    ["Windows-1252", Buffer.from(CLEAN, "latin1"), "--encoding windows-1252"],
    ["semicolons", SEMICOLONS],
    ["a sep= line", `sep=:\n${SEMICOLONS.replaceAll(";", ":")}`],
    ["a given delimiter", SEMICOLONS.replaceAll(";", "^"), "--delimiter ^"],
    ["spaces after commas", 'id, name, note\n007, Zoë, "1,5"\n8, "A ""B""", "two\nlines"\n9, 5" disk, \n'],
    ["blank rows", `\n${CLEAN.replace("\n8", "\n\n,,\n  \n8")},,\n\n`],
    ["a title", `Orders\n${CLEAN}`],
    ["a title with delimiters", `Orders,,\nExported:,2030-01-31,\n,,\n${CLEAN}`],
    ["a title with a comma above semicolons", `Orders, by day\n\n${SEMICOLONS}`],
    ["a given header line", `a,b,c\n${CLEAN}`, "--header-line 2"],
    ["no header", CLEAN.replace(/.*\n/, ""), "--columns id,name,note"],
    ["a repeated header", CLEAN.replace("\n9", "\n\ufeffid,name,note\n9")],
    ["a delimiter at the end of each row", 'id,name,note\n007,Zoë,"1,5",\n8,"A ""B""","two\nlines",\n9,5" disk,,\n'],
  ])("%s gives the same records", async (_, content, flags = "") => {
    expect(await importFile("a.csv", content, `-k id ${flags}`)).toMatchObject({ exitCode: 0, records: RECORDS });
  });

  test.each([
    ["LF", "\n"],
    ["CRLF", "\r\n"],
    ["CR", "\r"],
  ])("quoted cells keep their line breaks if rows end with %s", async (_, ending) => {
    const breaks = ["\n", "\r", "\n\ufeff", ...(ending === "\r" ? [] : ["\r\n", "\r\r\n", "\r\n\n\r\n"])];
    // Enough rows for several chunks.
    const cells = Array.from({ length: 3000 }, (_, n) => `${"x".repeat(n % 50)}${breaks[n % breaks.length]}y`);
    const content = ["a,b", ...cells.map((cell, n) => `"${cell}","${cells.at(-n)}"`)].join(ending);
    const { records } = await importFile("a.csv", content);
    expect(records).toEqual(cells.map((a, n) => `null ${JSON.stringify({ a, b: cells.at(-n) })}`));
  });

  test("a name and a cell keep their CRLF in UTF-16", async () => {
    const { records } = await importFile("a.csv", utf16('\ufeffid,"two\r\nlines"\r\n1,"a\r\nb"\r\n'));
    expect(records).toEqual([String.raw`null {"id":"1","two\r\nlines":"a\r\nb"}`]);
  });

  test.each([
    ["people.tsv", "name\nLane, Ada\n", "", ['{"name":"Lane, Ada"}']],
    ["people.tsv", "Name\nLane, Ada\nKim; Bo\n", "", ['{"Name":"Lane, Ada"}', '{"Name":"Kim; Bo"}']],
    ["people.TSV", "name, first\tcity\nLane, Ada\tOslo\n", "", ['{"name, first":"Lane, Ada","city":"Oslo"}']],
    ["people.tsv", "last, first\nLane, Ada\n", "", ['{"last, first":"Lane, Ada"}']],
    ["people.tsv", "x,y\n1,2\n", "--delimiter tab", ['{"x,y":"1,2"}']],
    ["people.tsv", "name,city\nAda,Oslo\n", "--delimiter ,", ['{"name":"Ada","city":"Oslo"}']],
  ])("%s with %j is split at tabs, unless a delimiter is given", async (name, content, flags, bodies) => {
    expect(await importFile(name, content, flags)).toMatchObject({ exitCode: 0, records: bodies.map((body) => `null ${body}`) });
  });

  test.each([",", ";"])("a .tsv file whose header has %s and no tab is refused with both remedies", async (delimiter) => {
    const content = "name,city\nAda,Oslo\n".replaceAll(",", delimiter);
    expect(await importFile("a.tsv", content)).toEqual(rejected(`add --delimiter '${delimiter}', or --delimiter tab`));
  });

  const commentsOf = (count: number, lineOf: (n: number) => string) => Array.from({ length: count }, (_, n) => `${lineOf(n)}\n`).join("");

  test.each([
    ["thirty comments", commentsOf(30, (n) => `# note ${n}`)],
    ["comments with as many commas as the rows", commentsOf(30, (n) => `# note, number, ${n}`)],
    ["comments with quotes, other delimiters and blank lines", commentsOf(30, (n) => ['# a;"b', "#", "", "#x\ty", '##a,"b'][n % 5] ?? "")],
    ["more comments than detection reads", commentsOf(500, (n) => `#note${n}`)],
  ])("%s above the header are skipped with one note", async (_, comments) => {
    const errors = expect.stringMatching(/^pico: a.csv: skipped lines 1 to \d+ as comments.*\nrecords=3/);
    expect(await importFile("a.csv", comments + CLEAN, "-k id")).toEqual({ exitCode: 0, errors, records: RECORDS });
  });

  test.each([
    ["a single column", "name\nada\nbob\n", ['{"name":"ada"}', '{"name":"bob"}']],
    ["a header that starts with #", "#id,name\n1,Ada\n", ['{"#id":"1","name":"Ada"}']],
    ["rows that start with #", "#,name\n#1,Ada\n2,Bob\n", ['{"#":"#1","name":"Ada"}', '{"#":"2","name":"Bob"}']],
  ])("thirty comments above %s lose no cell", async (_, table, bodies) => {
    const { records } = await importFile("a.csv", commentsOf(30, (n) => `# note ${n}`) + table);
    expect(records).toEqual(bodies.map((body) => `null ${body}`));
  });

  test.each([1, 5, 20, 30])("a commented header below %d comments names the columns", async (count) => {
    for (const header of ["# name,city\n", "# name, city\n\n"]) {
      const { records } = await importFile("a.csv", `${commentsOf(count, () => "# note")}${header}Ada,London\nBob,Paris\n`);
      expect(records).toEqual(['null {"# name":"Ada","city":"London"}', 'null {"# name":"Bob","city":"Paris"}']);
    }
  });

  test.each([5, 30])("a sentence at the end of %d comments is no header", async (count) => {
    const { records } = await importFile("a.csv", `${commentsOf(count, () => "# note")}# saved by hand, twice\nname,city\nAda,Oslo\n`);
    expect(records).toEqual(['null {"name":"Ada","city":"Oslo"}']);
  });

  test.each(["# name,city\n# ----\nAda,London\nBob,Paris\n", "# name\nAda\nBob\nEve\n"])(
    "the doubtful header of %j is refused below any number of comments",
    async (table) => {
      for (const count of [5, 30])
        expect(await importFile("a.csv", commentsOf(count, () => "# note") + table)).toEqual(rejected("--header-line"));
    },
  );

  test("thirty rows that start with # are no comments", async () => {
    expect((await importFile("a.csv", `#id,name\n${commentsOf(30, (n) => `#${n},Ada`)}30,Bob\n`)).records).toHaveLength(31);
  });

  test("a repeated column name gets a number that no other column has, with a note", async () => {
    const { records, errors } = await importFile("a.csv", "a,a,a_1,a,,column5\n1,2,3,4,5,6\na,a,a_1,a,,column5\n", "-k a_2");
    expect(records).toEqual(['2 {"a":"1","a_2":"2","a_1":"3","a_3":"4","column5_1":"5","column5":"6"}']);
    expect(errors).toContain('column 2 has the same name as another, so it is called "a_2"');
  });

  test("the key column may differ in case", async () => {
    expect(await importFile("a.csv", CLEAN, "-k ID")).toMatchObject({ exitCode: 0, records: RECORDS });
  });

  test("a column without a name and a total are imported with a note", async () => {
    const { records, errors } = await importFile("a.csv", ",sum\nx,1\nTotal,1\n");
    expect(records).toHaveLength(2);
    expect(errors).toMatch(/column 1 has no name on line 1, .*\n.*line 3 looks like a total/);
  });

  test.each([
    ["a,b\nx,y\n\n,\n,\n", "2 rows without any value, starting on line 4"],
    ['a\nx\n""\ny\n', "1 row without any value, starting on line 3"],
    ["a\nx\n\ny\n", "1 row without any value, starting on line 3"],
  ])("the rows of nulls in %j are reported", async (content, message) => {
    expect((await importFile("a.csv", content)).errors).toStartWith(`pico: a.csv: skipped ${message}\n`);
  });

  const sparkName = (directory: string, part: number) => `${directory}/part-0000${part}-fe7acc2c-09fb-4c35-8638-9b32f09f5468-c000.csv`;

  test("Spark's backslashes escape quotes, but only inside quotes", async () => {
    write(sparkName("escaped", 0), String.raw`"a \"q\", \\",back\slash`);
    expect((await importPaths("escaped --columns a,b")).records).toEqual([`null ${JSON.stringify({ a: 'a "q", \\', b: "back\\slash" })}`]);
  });

  test("a backslash that escapes nothing is kept in a part of Spark, also at the start of a cell", async () => {
    write(sparkName("pattern", 0), String.raw`"\d+, x",b`);
    expect((await importPaths("pattern --columns a,b")).records).toEqual([`null ${JSON.stringify({ a: "\\d+, x", b: "b" })}`]);
  });

  test("the first rows of Spark's parts are not taken for headers", async () => {
    write(sparkName("headless", 0), "Ada,eu\nBob,us\n");
    write(sparkName("headless", 1), "Cy,eu\nDi,us\n");
    expect(await importPaths("headless")).toEqual(rejected('starts with "Cy", "eu", but another part of its table with "Ada", "eu"'));
  });

  test("a skipped title is reported with its text", async () => {
    const { errors } = await importFile("a.csv", `Orders\n\n${CLEAN}`);
    expect(errors).toStartWith('pico: a.csv: skipped line 1, "Orders", as a title above the header on line 3;');
  });

  test.each([
    ["a comment", "# exported on Monday\n"],
    ["comments with delimiters", "# users, by name\n# one; two, three\n#\ttab, comma\n"],
    ["a title and a blank line", "Users\n\n"],
    ["a title of two lines", "Users, by name\nExported: 2030-01-31\n\n"],
  ])("%s above a single column is skipped with a note", async (_, title) => {
    expect(await importFile("a.csv", `${title}name\nAda\nBob\n`)).toMatchObject({
      records: ['null {"name":"Ada"}', 'null {"name":"Bob"}'],
      errors: expect.stringContaining("skipped line 1"),
    });
  });

  test.each([
    ["Users", "name\nAda\nBob"],
    ["name", "\nAda\nBob\nCy"],
    ["Email", "\nada@example.com\nbob@example.com"],
    ["Amount", "\nNA\n1\n2"],
    ["#tag", "news\n#sport"],
    ["# depth", "1.5\n2.5"],
    ["# name", "alice\nbob\ncarol"],
    ["# first name", "Ada\nBob\nCy"],
  ])("%j stays the header of a single column if it may be one, with a note", async (name, rest) => {
    const content = `${name}\n${rest}\n`;
    const { records, errors } = await importFile("a.csv", content);
    const values = rest.trim().split("\n");
    expect(records).toEqual(values.map((value) => `null ${JSON.stringify({ [name]: value })}`));
    expect(errors).toContain(`took line 1 as the header: "${name}";`);
    expect((await importFile("a.csv", content, "--header-line 1")).errors).not.toContain("took line");
  });

  test.each([
    ["a title above one column of words", "Monthly report\n\nFull Name\nAda Smith\nBob Jones\n", 3, '{"Full Name":"Ada Smith"}'],
    ["comments above one column of words", "# Exported: Monday\n# Source: shop\nName\nAda\nBob\n", 3, '{"Name":"Ada"}'],
    ["PowerShell's type above one column", '#TYPE System.IO.FileInfo\r\n"Name"\r\n"a"\r\n"b"\r\n', 2, '{"Name":"a"}'],
    ["a row that groups the columns", "Item,,Price\nname,size,eur\ntea,1,2\nrum,3,4\n", 2, '{"name":"tea","size":"1","eur":"2"}'],
  ])("a file with %s is refused until the header is chosen", async (_, content, line, body) => {
    expect(await importFile("a.csv", content)).toEqual(rejected(`choose with --header-line 1 or --header-line ${line}`));
    expect((await importFile("a.csv", content, `--header-line ${line}`)).records).toEqual([`null ${body}`, expect.any(String)]);
    expect((await importFile("a.csv", content, "--header-line 1")).exitCode).toBe(0);
  });

  test.each([
    ["Name", ["Lee, Ann", "Garcia, Jose", "Kim, Bo"], ";"],
    ["Name", ["Lee, Ann"], ";"],
    ["Name", ["Cher", "Lee, Ann", "Kim, Bo"], ";"],
    ["Name", ["Lee, Ann", "Cher", "Kim, Bo"], ";"],
    ["name", ["Lee, Ann", "Kim, Bo"], ";"],
    ["Address", ["Elm St, 4a", "Oak St, 12", "Ash St, 7"], ";"],
    ["Preis", ["1,5", "2,75", "3,1"], ";"],
    ["Tags", ["red;green", "blue;black"], ","],
  ])("the single column %s with %j is refused, and read with the suggested delimiter", async (name, values, delimiter) => {
    const content = `${[name, ...values].join("\r\n")}\r\n`;
    expect(await importFile("a.csv", content)).toEqual(rejected(`; if the file has one column, add --delimiter '${delimiter}'; otherwise`));
    const { records } = await importFile("a.csv", content, `--delimiter ${delimiter}`);
    expect(records).toEqual(values.map((value) => `null ${JSON.stringify({ [name]: value })}`));
  });

  test.each([
    ["is confirmed", "People\nname,city\nAda,London\nBob,Paris\n", "--header-line 2"],
    ["has a given delimiter", "People\nname,city\nAda,London\nBob,Paris\n", "--delimiter ,"],
    ["has tabs", "People\nname\tcity\nAda\tLondon\nBob\tParis\n", ""],
    ["is above numbers", "People\nname,age\nAda,36\nBob,41\n", ""],
    ["follows a blank line", "People\n\nname,city\nAda,London\nBob,Paris\n", ""],
    ["follows a comment", '#TYPE Person\n"name","city"\n"Ada","London"\n"Bob","Paris"\n', ""],
  ])("a title is skipped if the header %s", async (_, content, flags) => {
    const { records } = await importFile("a.csv", content, flags);
    expect(records).toEqual([expect.stringContaining('{"name":"Ada",'), expect.stringContaining('{"name":"Bob",')]);
  });

  test("a NUL byte that pads a cell is kept with --encoding", async () => {
    const { records } = await importFile("a.csv", "name\nAda\0\0\n", "--encoding utf-8");
    expect(records).toEqual([String.raw`null {"name":"Ada\u0000\u0000"}`]);
  });

  test("--encoding windows-1252 is obeyed even if a line is valid UTF-8 too", async () => {
    const { records } = await importFile("a.csv", Buffer.from("name\nJosé\nNESTLÉ®\n", "latin1"), "--encoding windows-1252");
    expect(records).toEqual(['null {"name":"José"}', 'null {"name":"NESTLÉ®"}']);
  });

  test.each([
    ["one column", "name\nAda\nBob\n", ['{"name":"Ada"}', '{"name":"Bob"}']],
    ["one column of lists", "tags\na;b\nc;d\n", ['{"tags":"a;b"}', '{"tags":"c;d"}']],
    ["a blank line below the header, and trailing commas", "a,b\n\nx,y,\nz,w,\n", ['{"a":"x","b":"y"}', '{"a":"z","b":"w"}']],
    [
      "a line break in the header",
      'a,"b\nc",\nx,y,z\nu,v,w\n',
      ['{"a":"x","b\\nc":"y","column3":"z"}', '{"a":"u","b\\nc":"v","column3":"w"}'],
    ],
    ["decimal commas", "a;b\n1,5;2,5\n3,5;4,5\n", ['{"a":"1,5","b":"2,5"}', '{"a":"3,5","b":"4,5"}']],
    ["semicolons inside cells", "id,tags\nx,a;b;c\ny,d;e;f\n", ['{"id":"x","tags":"a;b;c"}', '{"id":"y","tags":"d;e;f"}']],
    ["an index without a name", ",a\n0,x\n", ['{"column1":"0","a":"x"}']],
    ["a blank line after sparse rows", "a,b,c\nx,,\n\ny,z,w\n", ['{"a":"x","b":"","c":""}', '{"a":"y","b":"z","c":"w"}']],
    ["the numbered columns of pandas", ",0,1\n0,x,y\n", ['{"column1":"0","0":"x","1":"y"}']],
    ["only a header", "a,b\n", []],
    ["nothing", "", []],
  ])("a file with %s loses no cell", async (_, content, bodies) => {
    expect(await importFile("a.csv", content)).toMatchObject({ exitCode: 0, records: bodies.map((body) => `null ${body}`) });
  });

  test.each<[string, string | Uint8Array, string?]>([
    ['line 6 has 1 cell ("Total"), but the header has 3 columns', `${CLEAN}Total\n`],
    ["line 6 has 4 cells", `${CLEAN}10,Smith, Jo,\n`.replaceAll("\n", "\r\n")],
    ["line 2 has 3 cells", "name,age\nAda,Bob,Cy\nDi,Ed,Flo\n"],
    ["line 2 has 2 cells", "name\nSmith, Ada\nJones, Bob\n"],
    ["line 6 opens a quote that is never closed", `${CLEAN}10,"Jo,x\n11,Al,y\n`],
    ["line 6 has a quoted cell that continues after its closing quote", `${CLEAN}10,"Jo,x\n11,"Al",y\n`],
    ['line 1 should be the header, but "007" looks like data', CLEAN.replace(/.*\n/, "")],
    ["line 2 is not UTF-8", Buffer.from(CLEAN, "latin1")],
    ["line 1 has a NUL byte; if the input is UTF-16 from Windows, add --encoding utf-16le;", utf16(CLEAN)],
    ['the header on line 1 has no column "key", only "id", "name", "note"', CLEAN, "-k key"],
    ['line 5 has no value in the key column "note"', CLEAN, "-k note"],
    ["--header-line 9 is past the end", CLEAN, "--header-line 9"],
    ["the gzip data cannot be decompressed", Bun.gzipSync(CLEAN).subarray(0, -10)],
    ["the zstd data cannot be decompressed (unexpected end of file)", Bun.zstdCompressSync(CLEAN).subarray(0, -10)],
    ["the zstd data cannot be decompressed (other data follows", Buffer.concat([Bun.zstdCompressSync(CLEAN), Buffer.from("10,a,b\n")])],
    ["the zstd data cannot be decompressed (unexpected end", Buffer.concat([Bun.zstdCompressSync(CLEAN), Buffer.from("28b5", "hex")])],
    [
      "the gzip data cannot be decompressed (other data follows",
      Buffer.concat([Bun.gzipSync(CLEAN), Buffer.alloc(4), Bun.gzipSync("10,a,b\n")]),
    ],
    ["the file is compressed with xz; decompress it first", Buffer.from("fd377a585a000004", "hex")],
  ])("nothing is appended if %s", async (message, content, flags = "") => {
    expect(await importFile("a.csv", content, flags)).toEqual(rejected(`pico: a.csv: ${message}`));
  });
});

describe("JSON Lines", () => {
  const VALUES = ['{"user":{"id":12345678901234567890},"total":1.10}', '{"user":{"id":"é"}}'];
  const CLEAN = `${VALUES.join("\n")}\n`;

  test.each<[string, string | Uint8Array]>([
    ["a clean file", CLEAN],
    ["a byte order mark, CRLF and blank lines", `\ufeff${CLEAN.replaceAll("\n", " \r\n\r\n")}`],
    ["UTF-16", utf16(`\ufeff${CLEAN}`)],
    ["values on several lines", CLEAN.replaceAll("{", "{\n  ")],
    ["one array", `[ ${VALUES.join(", ")} ]`],
  ])("%s gives the same records, with every digit", async (_, content) => {
    const records = [`12345678901234567890 ${VALUES[0]}`, `é ${VALUES[1]}`];
    expect(await importFile("a.jsonl", content, "-k user.id")).toMatchObject({ exitCode: 0, records });
  });

  describe("with Python's bare NaN and Infinity", () => {
    const ROWS = ['{"id":7,"score":NaN}', '{"id":8,"score":[Infinity,-Infinity],"note":"NaN"}'];

    test.each([
      ["lines", ROWS.join("\n")],
      ["values on several lines", ROWS.join("\n").replaceAll("{", "{\n")],
      ["one array", `[${ROWS.join(",")}]`],
    ])("they become strings in %s", async (_, content) => {
      const records = ['7 {"id":7,"score":"NaN"}', '8 {"id":8,"score":["Infinity","-Infinity"],"note":"NaN"}'];
      expect(await importFile("nan.json", content, "-k id")).toMatchObject({ exitCode: 0, records });
    });

    test("they become strings in the columns of pandas, and beside a column from the path", async () => {
      write("nan/region=eu/a.json", '{"score":{"0":NaN,"1":1.50}}');
      const { records } = await importPaths("nan -k region");
      expect(records).toEqual(['eu {"score":"NaN","region":"eu"}', 'eu {"score":1.50,"region":"eu"}']);
    });

    test.each(['{"a":nan}', "{NaN:1}", '[{"a":-NaN}]', "[{NaN:1}]"])("%s is still invalid", async (content) => {
      expect(await importFile("nan.json", content)).toMatchObject(rejected("is not valid JSON"));
    });

    test("such a value is no key, because it stands for a missing one", async () => {
      expect(await importFile("nan.json", ROWS.join("\n"), "-k score")).toMatchObject(rejected('line 1 has null in field "score"'));
    });
  });

  test("an array may be larger than a record", async () => {
    const element = JSON.stringify({ text: '],\\"'.repeat(100_000) });
    const count = Math.ceil(CLI_LINE_BYTES_MAX / element.length) + 1;
    write("large.json", `[${Array(count).fill(element)}]`);
    const { records } = await importPaths("large.json");
    expect([records.length, records.every((record) => record === `null ${element}`)]).toEqual([count, true]);
  });

  test.each<[string, string, string[], string?]>([
    ["a default index", '{"a":{"0":1,"1":null},"b":{"0":"x","1":[2]}}', ['{"a":1,"b":"x"}', '{"a":null,"b":[2]}']],
    ["a filtered index", '{\n "a": {\n  "2": 1\n }\n}', ['{"a":1,"__index_level_0__":2}']],
    ["an index of text", '{"a":{"x":1}}', ['{"a":{"x":1}}']],
    ["different labels", '{"a":{"0":1},"b":{"1":1}}', ['{"a":{"0":1},"b":{"1":1}}']],
    ["--format jsonl", '{"a":{"0":1}}', ['{"a":{"0":1}}'], "--format jsonl"],
  ])("the columns that pandas writes lose no value with %s", async (_, content, bodies, flags = "") => {
    expect((await importFile("a.json", content, flags)).records).toEqual(bodies.map((body) => `null ${body}`));
  });

  test.each([
    ["split", '{"columns":["a"],"index":[0,1],"data":[[1],[2]]}'],
    ["table", '{"schema":{"fields":[{"name":"a","type":"integer"}]},"data":[{"a":1},{"a":2}]}'],
    ["values", "[[1],[2]]"],
    ["index", '{"0":{"a":1},"1":{"a":2}}'],
    ["of a series", '{"0":1,"1":2}'],
  ])("the pandas layout %s is one record with a note, which lines of that form do not get", async (_, content) => {
    const errors = expect.stringContaining('orient="records"');
    expect(await importFile("a.json", content)).toEqual({ exitCode: 0, records: [`null ${content}`], errors });
    expect((await importFile("a.json", `${content}\n${content}`)).errors).not.toContain("pandas");
  });

  const EXPORTED = '{"key":null,"key_binary":null,"headers":[],"value":{"id":1},"value_binary":null';

  test("--key-column replaces the keys of an export", async () => {
    expect(await importFile("a.jsonl", `${EXPORTED}}`, "-k id")).toMatchObject({ records: ['1 {"id":1}'] });
  });

  test.each<[string, string, string?]>([
    ["line 3 is not valid JSON", `${CLEAN}{"user":"cut`],
    ['line 3 has no field "user.id"', `${CLEAN}{"id":1}`, "-k user.id"],
    ["element 2 is not valid JSON", '[{"id":1},{"id":}]'],
    ['element 2 has no field "id"', '[{"id":1},{}]', "-k id"],
    ["line 1 refers to a payload", `${EXPORTED},"payload_key":"c/payloads/1"}`],
    ['line 1 has the columns of an export and also "extra"', `${EXPORTED},"extra":1}`],
    ["line 2 lacks the columns of an export", `${EXPORTED}}\n{"a":1}`],
    ["line 1 has a value_binary that is not base64", `${EXPORTED.replace(/null$/, '"?"')}}`],
  ])("nothing is appended if %s", async (message, content, flags = "") => {
    expect(await importFile("a.jsonl", content, flags)).toEqual(rejected(`pico: a.jsonl: ${message}`));
  });
});

describe("Parquet", () => {
  const columnData = [
    { name: "id", data: [2n ** 62n + 1n, null] },
    { name: "name", data: ["Ada", "Bob"] },
  ];
  const FILE = new Uint8Array(parquetWriteBuffer({ columnData }));

  test("rows become JSON objects, whatever the file's name", async () => {
    const records = ['Ada {"id":4611686018427387905,"name":"Ada"}', 'Bob {"id":null,"name":"Bob"}'];
    expect(await importFile("part-0", FILE, "-k name")).toMatchObject({ exitCode: 0, records });
  });

  test("LZ4 is read in the framing of Spark", async () => {
    // Written by Spark 4.3 from `range(60).selectExpr("id", "repeat('ab', id) v")`.
    const { records } = await importFile("a.parquet", readFileSync(join(import.meta.dir, "spark-lz4.parquet")));
    expect(records).toEqual(Array.from({ length: 60 }, (_, id) => `null ${JSON.stringify({ id, v: "ab".repeat(id) })}`));
  });

  test.each<[string, Uint8Array, string?]>([
    ['row 2 has null in field "id"', FILE, "-k id"],
    ["the file does not end like a Parquet file", FILE.subarray(0, -20)],
    ['row 1, column "id" cannot be decoded', FILE.slice().fill(0xff, 4, 20)],
  ])("nothing is appended if %s", async (message, content, flags = "") => {
    expect(await importFile("a.parquet", content, flags)).toEqual(rejected(`pico: a.parquet: ${message}`));
  });
});

test.each(["", " "])("a JSON document is one record, wherever the sample of its layout ends in a character (%#)", async (padding) => {
  const text = `{${padding}"text":"${"é".repeat(100_000)}"}`;
  expect(await importFile("a.json", text)).toMatchObject({ exitCode: 0, records: [`null ${text}`] });
});

test.each(['{"name":"Zoë"}', '[{"name":"Zoë"}]'])("%s in Windows-1252 is imported with --encoding, which the error names", async (text) => {
  const bytes = Buffer.from(text, "latin1");
  expect(await importFile("a.json", bytes)).toEqual(rejected("add --encoding with its name, such as windows-1252"));
  expect((await importFile("a.json", bytes, "--encoding windows-1252")).records).toEqual(['null {"name":"Zoë"}']);
});

describe("operands", () => {
  test("a directory is read in natural order, with the columns in its directories' names", async () => {
    write("table/region=e%2Fu/part-10.csv", "id\nc\n");
    write("table/region=e%2Fu/part-2.jsonl", '{"id":"b"}\n');
    write("table/region=__HIVE_DEFAULT_PARTITION__/part-0.jsonl", '{"id":"a"}\n');
    for (const name of ["_SUCCESS", ".hidden.csv", "README.md"]) write(`table/${name}`, "x\ny\n");
    expect(await importPaths("table -k id")).toEqual({
      exitCode: 0,
      records: ['a {"id":"a","region":null}', 'b {"id":"b","region":"e/u"}', 'c {"id":"c","region":"e/u"}'],
      errors:
        "pico: table/.hidden.csv: skipped, because a name that starts with . or _ is hidden; name it to import it\n" +
        "pico: table/README.md: skipped, because the name does not show a known format\n" +
        "pico: skipped 1 marker or checksum file: table/_SUCCESS\nrecords=3 appended=3\n",
    });
  });

  test.each([
    "sales/year=2030/region=eu/a.csv sales/year=2030/region=us/b.json.zst",
    "sales/year=2030/region=eu sales/year=2030/region=us sales/_SUCCESS",
    "sales/*/*/*",
    "sales/**",
  ])("%s keeps the columns in the path, which can be the key", async (words) => {
    write("sales/year=2030/region=eu/a.csv", "id\na\n");
    write("sales/year=2030/region=us/b.json.zst", Bun.zstdCompressSync('{"id":"b"}'));
    write("sales/_SUCCESS", "");
    expect(await importPaths(`${words} -k region`)).toMatchObject({
      exitCode: 0,
      records: ['eu {"id":"a","year":"2030","region":"eu"}', 'us {"id":"b","year":"2030","region":"us"}'],
    });
  });

  test("a directory's compressed files are read, and one that cannot be read fails the command", async () => {
    write("mixed/1.csv.gz", Bun.gzipSync("id\na\n"));
    write("mixed/2.gz", Bun.gzipSync('{"id":"b"}'));
    write("mixed/3.orc", "ORC");
    expect(await importPaths("mixed")).toEqual({
      exitCode: 1,
      records: ['null {"id":"a"}', 'null {"id":"b"}'],
      errors: expect.stringContaining("the rows of 1 skipped file, such as mixed/3.orc, are missing"),
    });
  });

  test("an invalid later file keeps the earlier ones from being appended", async () => {
    write("good.jsonl", "{}\n".repeat(25_000));
    write("bad.jsonl", "{\n");
    expect(await importPaths("good.jsonl bad.jsonl")).toEqual(rejected("nothing was appended"));
  });

  test.each([
    ["missing.csv", 2, 'FILE "missing.csv" does not exist'],
    ["-", 2, "reads its input twice"],
    ["notes.txt notes.txt", 2, "is given twice"],
    ["empty", 2, 'FILE "empty" has no .parquet'],
    ["notes.txt", 1, "use --format csv, jsonl or parquet"],
    ["notes.txt --delimiter ab", 2, '--delimiter "ab" is not a delimiter'],
  ])("import %s fails with the cause", async (words, exitCode, message) => {
    write("notes.txt", "a,b\n");
    write("empty/_SUCCESS", "");
    expect(await importPaths(words)).toEqual({ ...rejected(message), exitCode });
  });
});

describe("TSV", () => {
  const fileOf = (...titles) => `id\ttitle\n${titles.map((title, at) => `a${at}\t${title}\n`).join("")}`;
  const titlesOf = ({ records }) => records.map((record) => JSON.parse(record.slice(record.indexOf("{"))).title);

  test.each([[['"Blue" live', '"Heroes"']], [['"Untitled', "plain"]], [['7"', '{"a":""}']], [[...Array(300).fill("x"), '"Blue" live']]])(
    "a database's quotes are text (%#)",
    async (titles) => expect(titlesOf(await importFile("songs.tsv", fileOf(...titles)))).toEqual(titles),
  );

  test.each([['"Blue" live'], ["two\nlines"], ["a\ttab"]])("a spreadsheet's quotes enclose %j", async (title) => {
    const result = await importFile("songs.tsv", fileOf(`"${title.replaceAll('"', '""')}"`, "plain"));
    expect(titlesOf(result)).toEqual([title, "plain"]);
    expect(result.errors).not.toContain("--quoting");
  });

  test("a file that can be read either way needs the flag", async () => {
    const titles = ['"Untitled', "plain", '7"'];
    expect(await importFile("songs.tsv", fileOf(...titles))).toEqual(rejected("either 1 or 3 rows; pass --quoting none"));
    expect(titlesOf(await importPaths("songs.tsv --quoting none"))).toEqual(titles);
    expect(titlesOf(await importPaths("songs.tsv --quoting double"))).toEqual(["Untitled\na1\tplain\na2\t7"]);
    expect(await importFile("songs.tsv", `title\n${titles.join("\n")}\n`)).toEqual(rejected("--quoting none"));
    expect(await importFile("songs.tsv", fileOf('"Heroes"', '7"'))).toEqual(rejected("--quoting none"));
  });

  test("quotes around a whole cell are removed with a note", async () => {
    const result = await importFile("songs.tsv", fileOf('"Heroes"', "plain"));
    expect([titlesOf(result), result.errors]).toEqual([["Heroes", "plain"], expect.stringContaining("--quoting none")]);
  });
});
