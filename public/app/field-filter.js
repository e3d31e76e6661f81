/** Filters JSON bodies by a field, as in `.customer.city = Lyon` or `.total > 100`. A path goes through every item of an array. */

const EXPRESSION = /^\s*((?:\.[^\s.[\]=!<>~"]+|\."(?:[^"\\]|\\.)*"|\.?\[\d+\])+)\s*(==?|!=|[<>]=?|~)\s*(.*?)\s*$/s;
const STEP = /\.([^\s.[\]=!<>~"]+)|\.("(?:[^"\\]|\\.)*")|\[(\d+)\]/g;
const NUMBER = /^-?\d+(\.\d+)?(e[-+]?\d+)?$/i;
const INTEGER = /^-?\d+$/;

const ORDERS = { "<": (a, b) => a < b, "<=": (a, b) => a <= b, ">": (a, b) => a > b, ">=": (a, b) => a >= b };

/** Returns a function that tests a body, or null if the text is not such an expression. */
export function parseFieldFilter(text) {
  const [, path, operator, operand] = EXPRESSION.exec(text) ?? [];
  if (path === undefined) return null;
  const steps = Array.from(
    path.matchAll(STEP),
    ([, name, quoted, index]) => name ?? (quoted === undefined ? Number(index) : unquote(quoted)),
  );
  const wanted = unquote(operand);
  return (body) => {
    const values = typeof body === "string" ? steps.reduce(descend, parseBody(body)).flat() : [];
    const scalars = values.filter((value) => value === null || typeof value !== "object");
    if (operator === "!=") return values.length > 0 && !scalars.some((value) => compare(value, "=", wanted));
    return scalars.some((value) => compare(value, operator, wanted));
  };
}

function unquote(text) {
  try {
    return text.startsWith('"') ? JSON.parse(text) : text;
  } catch {
    // The user has not typed the closing quote yet.
    return text.slice(1);
  }
}

/** Returns a list with the body's value, or an empty one. Large integers, such as ids, keep their digits. */
function parseBody(body) {
  const revive = (_, value, context) =>
    typeof value === "number" && !Number.isSafeInteger(value) && INTEGER.test(context?.source ?? "") ? BigInt(context.source) : value;
  try {
    return [/\d{16}/.test(body) ? JSON.parse(body, revive) : JSON.parse(body)];
  } catch {
    return [];
  }
}

function descend(values, step) {
  const parents = typeof step === "number" ? values : values.flat();
  return parents.flatMap((parent) => (parent !== null && typeof parent === "object" && Object.hasOwn(parent, step) ? [parent[step]] : []));
}

function compare(value, operator, wanted) {
  if (operator === "~") return String(value).toLowerCase().includes(wanted.toLowerCase());
  const isNumber = typeof value === "number" || typeof value === "bigint";
  if (isNumber && !NUMBER.test(wanted)) return false;
  const [left, right] = isNumber ? [value, INTEGER.test(wanted) ? BigInt(wanted) : Number(wanted)] : [String(value), wanted];
  if (operator in ORDERS) return (isNumber || typeof value === "string") && ORDERS[operator](left, right);
  return left <= right && left >= right;
}
