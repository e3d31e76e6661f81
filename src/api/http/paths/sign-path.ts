/** The path at which both protocols sign tokens. */

export const SIGN_PATH = "/_sys/sign";
export const SIGN_METHODS = "POST, OPTIONS";
