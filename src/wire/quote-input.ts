const SHOWN_MAX = 80;

/** Quotes client input for an error message. Truncates it, so that the response does not grow with the request. */
export function quoteInput(text: string): string {
  return JSON.stringify(text.length > SHOWN_MAX ? `${text.slice(0, SHOWN_MAX)}...` : text);
}
