package restore

import (
	"context"

	"raftsman.dev/node/backup/catalog"
)

// WithoutOldSegments is Into as if the archive were so long that a listing leaves out all segments before
// the newest backup.
func WithoutOldSegments(ctx context.Context, from catalog.Repository, into Loader) (Result, error) {
	return restorer{from}.restorePoint(ctx, into, Request{}, 0)
}
