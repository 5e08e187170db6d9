package objectstore

import "time"

// MaxResumes is how many requests without progress end a download.
const MaxResumes = maxResumes

// Hurry shortens the waits of a store in S3 that has not been used yet.
func Hurry(store Store, stallTimeout time.Duration) {
	b := store.(*bucket)
	b.stallTimeout = stallTimeout
	b.resumePause = time.Microsecond
}
