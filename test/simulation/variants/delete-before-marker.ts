/** Every delete passes, whatever the bucket says of the log. */
import { DeleteGuard } from "../../../src/engine/gc/delete-guard.ts";

export function deleteBeforeMarker(): () => void {
  const { allow } = DeleteGuard.prototype;
  DeleteGuard.prototype.allow = async () => true;
  return () => {
    DeleteGuard.prototype.allow = allow;
  };
}
