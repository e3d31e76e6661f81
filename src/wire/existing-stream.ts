/** What a `PUT` does if its stream or topic exists with other settings. Both protocols share this. */

/** With this in its query, the request succeeds, and the response has the settings as they are. */
export const KEEP_EXISTING = { parameter: "existing", value: "keep" } as const;

/** Ends the message of the conflict. The clients, including the Python one, and the command line replace it with their own remedy. */
export const OTHER_SETTINGS_REMEDY = "add ?existing=keep to accept it as it is, or change it with PATCH /_streams/{name}";
