/** Allows every delete without first writing a marker to the bucket. */
import { DeleteGuard } from "../../../src/engine/gc/delete-guard.ts";

export function deleteBeforeMarker(): () => void {
  const { allow } = DeleteGuard.prototype;
  DeleteGuard.prototype.allow = async () => true;
  return () => {
    DeleteGuard.prototype.allow = allow;
  };
}
