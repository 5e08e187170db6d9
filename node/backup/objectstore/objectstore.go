// Package objectstore stores named objects in an S3 bucket, an Azure Blob Storage container, or a directory. It does
// not interpret their contents.
//
// A location is a directory path or a URL. An S3 URL has the form
//
//	s3://BUCKET/PREFIX?PARAMETER=VALUE&...
//
//	endpoint     URL of the server; default https://s3.amazonaws.com
//	region       default: requested from the server
//	pathStyle    "true" puts the bucket into the path instead of the host name; default: the host name for Amazon
//	             and Google, and for a server that rejects the path
//	ca           file with the PEM CA certificates of the server; default: the system's, or Mozilla's if it has none
//	credentials  directory with the files AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and optionally AWS_SESSION_TOKEN,
//	             which are read for every request; default: environment variables of these names,
//	             ~/.aws/credentials, or the identity of the Pod or the machine
//	lockMode     "governance" or "compliance" protects new objects with S3 Object Lock
//	lockDays     the Object Lock retention period in days
//	sse          "AES256" (SSE-S3) or "aws:kms" (SSE-KMS) requests server-side encryption of new objects
//	kmsKeyID     ID or ARN of the key for "aws:kms"; default: the server chooses
//
// An Azure URL has the form
//
//	azblob://CONTAINER/PREFIX?PARAMETER=VALUE&...
//
//	storageAccount  name of the storage account; default: the environment variable AZURE_STORAGE_ACCOUNT
//	endpoint        URL of the account's Blob service; default https://ACCOUNT.blob.core.windows.net
//	ca              as for S3
//	credentials     directory with the file AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN, which is read for every
//	                request; default: environment variables of these names, or the SDK's DefaultAzureCredential, which
//	                includes workload identity and managed identities
package objectstore

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"
)

// Errors to test for with errors.Is.
var (
	ErrNotFound = errors.New("no such object")
	ErrExists   = errors.New("the object already exists")
	// ErrInaccessible means that the store works, but denies access to one object or directory until a user intervenes.
	// For example, the object is in cold storage, its KMS key was deleted, a policy denies access, or its disk has a
	// bad sector.
	ErrInaccessible = errors.New("the object is not accessible")
)

// inaccessibleError makes an error match ErrInaccessible without changing its message, which explains the cause and the
// fix.
type inaccessibleError struct{ error }

func (e inaccessibleError) Unwrap() []error { return []error{e.error, ErrInaccessible} }

// Store is a bucket, a container or a directory. Object names are relative to the store's location, and use slashes as
// separators. An object only becomes visible once it is complete and durable.
//
// Errors include the location, and advice on how to fix the problem. Errors from Get, List, Each and Delete may wrap
// ErrInaccessible. A Store is safe for concurrent use.
type Store interface {
	// Put stores a stream of at most roughly maxBytes. The caller must never reuse the name.
	Put(ctx context.Context, name string, content io.Reader, maxBytes int64) error
	// PutIfAbsent stores a small object. The error wraps ErrExists if the name is already in use. That includes a write
	// of this very call whose response was lost, so a caller that must know who won has to read the object.
	PutIfAbsent(ctx context.Context, name string, content []byte) error
	// IsExclusive finds out by trying whether at most one of several concurrent PutIfAbsent calls succeeds. That is not
	// the case if the server does not enforce conditional writes, or the file system does not support hard links. It
	// may create an empty object with the given name, which it neither needs nor tries to delete. Use the same name for
	// every call, and for nothing else.
	IsExclusive(ctx context.Context, name string) (bool, error)
	// Get opens an object. The error wraps ErrNotFound if the object does not exist. The reader resumes an interrupted
	// download until ctx is done. It returns io.EOF only after the whole object, and never returns io.ErrUnexpectedEOF.
	Get(ctx context.Context, name string) (io.ReadCloser, error)
	// GetOriginal opens the version of an object from before it was overwritten, which is its oldest version since it
	// was last deleted. The error wraps ErrNotFound if the object has not been overwritten, or if the store keeps no
	// versions.
	GetOriginal(ctx context.Context, name string) (io.ReadCloser, error)
	// List returns the objects and subdirectories in dir, sorted by name. "" is the location itself, and ".." is its
	// parent.
	List(ctx context.Context, dir string) ([]Object, error)
	// Each calls visit for each entry in dir, in any order. Use it instead of List if the entries may not fit in
	// memory.
	Each(ctx context.Context, dir string, visit func(Object)) error
	// EachAfter is like Each, but visits only the entries whose names sort after the given name. A server skips the
	// others without sending them, if it can.
	EachAfter(ctx context.Context, dir, name string, visit func(Object)) error
	// FindDeleted searches at any depth for a deleted object that the store still has a version of, and whose name
	// matches accepts. Only ctx limits the search, which may have to list millions of versions. The error wraps
	// ErrNotFound if there is no such object, and ErrInaccessible if the credentials do not permit listing versions.
	FindDeleted(ctx context.Context, matches func(name string) bool) (string, error)
	// Delete deletes an object, if it exists.
	Delete(ctx context.Context, name string) error
	// LockPeriod returns how long new objects are protected from deletion.
	LockPeriod() time.Duration
	// Location returns the argument of Open. It is safe to print, because no part of a location is meant to contain
	// secrets.
	Location() string
	// String returns the location without its query parameters.
	String() string
}

// Object is a directory entry.
type Object struct {
	// Name does not include the directory.
	Name  string
	IsDir bool
	Bytes int64
	// Modified comes from the store's clock, not from the writer's clock.
	Modified time.Time
}

// collect implements List on top of Each.
func collect(ctx context.Context, s Store, dir string) ([]Object, error) {
	var all []Object
	if err := s.Each(ctx, dir, func(o Object) { all = append(all, o) }); err != nil {
		return nil, err
	}

	slices.SortFunc(all, func(a, b Object) int { return strings.Compare(a.Name, b.Name) })
	return all, nil
}

// rejectsOverwrite implements IsExclusive for a server. write must send a conditional write to one name, without
// checking first whether the name exists. The first write may create the object, so only the second write shows that
// the server ignores the condition.
func rejectsOverwrite(write func() error) (bool, error) {
	err := write()
	if err == nil {
		err = write()
	}
	if errors.Is(err, ErrExists) {
		return true, nil
	}
	return false, err
}
