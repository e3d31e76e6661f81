/** Omits the first segment of each range from the uploaded objects, but still commits the whole range. */
import { Uploader } from "../../../src/engine/upload/uploader.ts";

export function uploadNoPrefix(): () => void {
  const { upload } = Uploader.prototype;
  Uploader.prototype.upload = function (this: Uploader, source, signal): Promise<void> {
    return upload.call(this, { ...source, segments: source.segments.slice(1) }, signal);
  };
  return () => {
    Uploader.prototype.upload = upload;
  };
}
