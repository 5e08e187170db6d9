package compatibility

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"testing"

	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/limit"
)

// This file formats results and store contents for the recorded golden files, so its output must never change. The
// output contains no Go identifiers or error messages, so that those can still be changed.

// rejections maps a stable name to each error with which a command can be rejected.
var rejections = map[string]error{
	"key not found":          kv.ErrKeyNotFound,
	"lease not found":        kv.ErrLeaseNotFound,
	"lease exists":           kv.ErrLeaseExists,
	"duplicate key":          kv.ErrDuplicateKey,
	"compacted":              kv.ErrCompacted,
	"future revision":        kv.ErrFutureRevision,
	"fenced":                 kv.ErrFenced,
	"no space alarm":         kv.ErrNoSpaceAlarm,
	"corrupt alarm":          kv.ErrCorruptAlarm,
	"member too old":         kv.ErrMemberTooOld,
	"standby":                kv.ErrStandby,
	"stale replay":           kv.ErrStaleReplay,
	"bad step":               kv.ErrBadStep,
	"key bytes":              limit.ErrKeyBytes,
	"operations":             limit.ErrOperations,
	"work":                   limit.ErrWork,
	"response bytes":         limit.ErrResponseBytes,
	"kept bytes":             limit.ErrKeptBytes,
	"leases":                 limit.ErrLeases,
	"lease share":            limit.ErrLeaseShare,
	"auth bytes":             limit.ErrAuthBytes,
	"name bytes":             limit.ErrNameBytes,
	"user roles":             limit.ErrUserRoles,
	"alarms":                 limit.ErrAlarms,
	"no user":                auth.ErrNoUser,
	"invalid token":          auth.ErrInvalidToken,
	"denied":                 auth.ErrDenied,
	"user exists":            auth.ErrUserExists,
	"user not found":         auth.ErrUserNotFound,
	"role exists":            auth.ErrRoleExists,
	"role not found":         auth.ErrRoleNotFound,
	"empty user":             auth.ErrEmptyUser,
	"empty role":             auth.ErrEmptyRole,
	"role not granted":       auth.ErrRoleNotGranted,
	"permission not granted": auth.ErrPermissionNotGranted,
	"no root user":           auth.ErrNoRootUser,
	"no root role":           auth.ErrNoRootRole,
	"invalid change":         auth.ErrInvalidChange,
}

func describeRejection(t *testing.T, err error) string {
	for name, rejection := range rejections {
		if errors.Is(err, rejection) {
			return "rejected: " + name
		}
	}
	t.Fatalf("the table of rejections lacks the error %q", err)
	return ""
}

// quote quotes short data in full. For longer data it returns the first bytes, the size and a checksum.
func quote(data []byte) string {
	if len(data) <= 32 {
		return fmt.Sprintf("%+q", data)
	}
	return fmt.Sprintf("%+q...(%d bytes, %.8x)", data[:8], len(data), sha256.Sum256(data))
}

// shorten truncates a long text and appends a checksum of the whole text.
func shorten(text string) string {
	const maxBytes = 400
	if len(text) <= maxBytes {
		return text
	}
	return fmt.Sprintf("%s...(%.8x)", text[:maxBytes], sha256.Sum256([]byte(text)))
}

// describeKeys formats keys with their value, create revision (c), mod revision (m), version (v) and lease (l).
func describeKeys(keys ...kv.KeyValue) string {
	var texts []string
	for _, k := range keys {
		texts = append(texts, fmt.Sprintf("%s=%s c%d m%d v%d l%d",
			quote(k.Key), quote(k.Value), k.CreateRevision, k.ModRevision, k.Version, k.Lease))
	}
	return "[" + strings.Join(texts, ", ") + "]"
}

func describeResult(t *testing.T, r kv.Result) string {
	words := []string{fmt.Sprint("revision ", r.Revision)}
	if r.Duplicate {
		words = append(words, "duplicate")
	}
	if r.Succeeded {
		words = append(words, "succeeded")
	}
	if r.Err != nil {
		words = append(words, describeRejection(t, r.Err))
	}

	for _, response := range r.Responses {
		words = append(words, "("+describeResponse(t, response)+")")
	}
	return strings.Join(words, " ")
}

func describeResponse(t *testing.T, r kv.OpResult) string {
	switch {
	case r.Range != nil:
		return fmt.Sprintf("range at %d count %d more %t %s",
			r.Range.Revision, r.Range.Count, r.Range.More, describeKeys(r.Range.KVs...))
	case r.Delete != nil:
		return fmt.Sprintf("deleted %d %s", r.Delete.Deleted, describeKeys(r.Delete.Prev...))
	case r.Txn != nil:
		return describeResult(t, *r.Txn)
	case r.Put.Prev != nil:
		return "put over " + describeKeys(*r.Put.Prev)
	}
	return "put"
}

// describeRows formats the store's raw rows, as they appear in a snapshot.
func describeRows(t *testing.T, store *kv.Store) string {
	view := store.View()
	defer view.Close()

	var text strings.Builder
	nodetest.NoError(t, view.Export(func(chunk []byte) error {
		d := codec.NewDecoder(chunk)
		for d.Len() > 0 && !d.Failed() {
			fmt.Fprintf(&text, "\t%s\n", shorten(fmt.Sprintf("%s: %x.", quote(d.Bytes()), d.Bytes())))
		}
		return nil
	}))
	return text.String()
}

// describeState formats the store's keys, leases, users and roles.
func describeState(t *testing.T, store *kv.Store) string {
	view := store.View()
	defer view.Close()

	var text strings.Builder
	fmt.Fprintf(&text, "\trevision %d, authentication %t\n", view.Revision(), store.Auth().Enabled())
	nodetest.NoError(t, view.CurrentFrom(nil, func(k kv.KeyValue) bool {
		fmt.Fprintf(&text, "\tkey %s\n", describeKeys(k))
		return true
	}))
	nodetest.NoError(t, view.Leases(func(l kv.Lease) bool {
		fmt.Fprintf(&text, "\tlease %d for %d s\n", l.ID, l.TTL)
		return true
	}))

	for _, u := range store.Auth().Users() {
		fmt.Fprintf(&text, "\tuser %s %s %v\n", u.Name, quote([]byte(u.Hash)), u.Roles)
	}
	for _, role := range store.Auth().Roles() {
		fmt.Fprintf(&text, "\trole %s\n", role.Name)
		for _, p := range role.Permissions {
			fmt.Fprintf(&text, "\t\taccess %d from %q to %q\n", p.Access, p.Key, p.End)
		}
	}
	return text.String()
}
