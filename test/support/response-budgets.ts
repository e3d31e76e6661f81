import { AMPLE_BUDGETS } from "../../src/domain/memory/memory-budgets.ts";
import { ResponseBudget } from "../../src/domain/memory/response-budget.ts";

/** Returns the empty budget of a busy listener. A stalled reader already has the one response that is not charged, so all others are. */
export function strictBudget(largeResponsesBytes: number): ResponseBudget {
  const budget = new ResponseBudget({ pendingRequests: 100_000 }, { ...AMPLE_BUDGETS, largeResponsesBytes });
  budget.reserve(largeResponsesBytes);
  return budget;
}
