import { loadMessages } from "../history";
import { checkAccess } from "./checks";

export async function listMessages(request: Request, chatId: string): Promise<Response> {
  return (await checkAccess(request, chatId)) ?? Response.json(await loadMessages(chatId));
}
