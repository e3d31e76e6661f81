/** The checks of a request. Each returns the response that rejects it, if there is a reason to. */
import { z } from "zod";
import type { Question } from "../history";

/** The id becomes a part of streams' names, so it must have no slashes or dots. */
const CHAT_ID = /^[\w-]{1,64}$/;
const QUESTION_LENGTH_MAX = 10_000;

/** Only the text of a question comes from the page. So a page cannot forge a system prompt or the result of a tool. */
const questionSchema = z.object({ id: z.string().min(1).max(64), text: z.string().trim().min(1).max(QUESTION_LENGTH_MAX) });
const bodySchema = z.object({ question: questionSchema, unanswered: z.array(z.unknown()).default([]) });

export async function checkAccess(_request: Request, chatId: string): Promise<Response | null> {
  if (!CHAT_ID.test(chatId)) return new Response("A chat's id has 1 to 64 letters, digits, hyphens or underscores.", { status: 400 });
  // YOUR APPLICATION MUST CHECK HERE that the request's user owns this chat, and return a 403 otherwise.
  // Without that check, anyone who knows the id can read the chat, add to it and stop its answers.
  return null;
}

/** Returns the new question, after the earlier ones that the page has no answer to. Their requests may never have arrived. */
export async function readQuestions(request: Request): Promise<Question[] | Response> {
  const { data } = bodySchema.safeParse(await request.json().catch(() => null));
  if (data === undefined) return new Response(`A question has 1 to ${QUESTION_LENGTH_MAX} characters.`, { status: 400 });
  // A question that was rejected stays in the page, and must not fail the later ones.
  return [...data.unanswered.flatMap((earlier) => questionSchema.safeParse(earlier).data ?? []), data.question];
}
