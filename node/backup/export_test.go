package backup

import "context"

// RestoreWithoutOldSegments is RestoreInto as if the archive were so long that a listing leaves out all segments before
// the newest backup.
func (r Repository) RestoreWithoutOldSegments(ctx context.Context, into Loader) (Restored, error) {
	return r.restorePoint(ctx, into, Restore{}, 0)
}
