/** A response whose encoding may be several times as large as its records, and is therefore produced as the client takes it. */
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import type { WorkQueue } from "../../../lib/async/work-queue.ts";
import { type Chunks, collectPieces, piecesOf } from "../codec/chunks.ts";
import { type Exchange, needsContentLength } from "./exchange.ts";
import { type Body, sharedBody } from "./response.ts";
import { pacedBody, reserveUntilSent, respondWhenEncoded } from "./response-budget.ts";

/**
 * `heldBytes` is the size of the records that `chunks` keeps in memory. Throws `unavailable` if that does not fit the budget. The
 * runtime sends no `Content-Length` with a stream, so a client that needs one gets the whole encoding at once.
 */
export function respondInPieces(
  work: WorkQueue,
  exchange: Exchange,
  heldBytes: number,
  chunks: Chunks,
  respond: (body: Body) => Response,
): MaybePromise<Response> {
  if (needsContentLength(exchange)) {
    return respondWhenEncoded(exchange, heldBytes, () => work.run("page", collectPieces(chunks)).then(sharedBody), respond);
  }
  reserveUntilSent(exchange, heldBytes);
  const nextPiece = piecesOf(work, chunks);
  let isCancelled = false;
  return respond(
    pacedBody({
      async pull(controller) {
        const piece = await nextPiece();
        if (isCancelled) return;
        if (piece === null) controller.close();
        else controller.enqueue(piece);
      },
      cancel() {
        isCancelled = true;
      },
    }),
  );
}
