/** Every delete passes, whatever the bucket says of the log. */
import { RemovalGate } from "../../../src/engine/gc/delete-guard.ts";

export function deleteBeforeMarker(): () => void {
  const { allow } = RemovalGate.prototype;
  RemovalGate.prototype.allow = async () => true;
  return () => {
    RemovalGate.prototype.allow = allow;
  };
}
