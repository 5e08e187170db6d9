package vfstest

import (
	"fmt"
	"io"
	"strings"
	"sync"

	"raftsman.dev/node/disk/vfs"
)

// Op is a set of operations.
type Op uint16

const (
	OpCreate Op = 1 << iota
	OpOpen
	OpRemove // Remove and RemoveAll
	OpRename
	OpMkdir
	OpList
	OpSyncDir
	OpLock
	OpRead
	OpWrite
	OpSync
	OpTruncate // Truncate and Preallocate
)

// OpAny is every operation. OpChange are those that change the disk.
const (
	OpAny = OpCreate | OpOpen | OpRemove | OpRename | OpMkdir | OpList | OpSyncDir | OpLock | OpRead | OpWrite |
		OpSync | OpTruncate
	OpChange = OpCreate | OpRemove | OpRename | OpMkdir | OpSyncDir | OpWrite | OpSync | OpTruncate
)

// Rule is one kind of fault. It matches an operation that is one of Ops and whose path contains Path; the path of a
// rename is the old one, a space and the new one. Of the matching operations the first After succeed, and the next
// Times fail (0: all others).
type Rule struct {
	Ops   Op
	Path  string
	After int
	Times int
	// From and To, if To is set, are a range of offsets. The rule then matches only reads and writes that overlap it.
	From, To int64
	// Err is the cause of the returned error. With Torn, a failing write writes its first half.
	Err  error
	Torn bool
	// Flip inverts one bit in the middle of the result of a read. The file is unchanged.
	Flip bool
	// Hang, if not nil, blocks the operation until the channel is closed. Then it fails with Err, or succeeds if Err is
	// nil.
	Hang <-chan struct{}
}

// Faulty is a file system that injects faults by rule. Free never fails.
type Faulty struct {
	vfs.FS
	mu struct {
		sync.Mutex
		rules []*countedRule
	}
}

// countedRule is a rule with the number of operations that it has matched.
type countedRule struct {
	Rule
	count int
}

// NewFaulty returns a file system that injects faults into inner. If several rules apply to an operation, the first one
// decides. Every rule counts the operations that it matches.
func NewFaulty(inner vfs.FS, rules ...Rule) *Faulty {
	f := &Faulty{FS: inner}
	f.Set(rules...)
	return f
}

// Set replaces all rules and resets their counts.
func (f *Faulty) Set(rules ...Rule) {
	var all []*countedRule
	for _, r := range rules {
		all = append(all, &countedRule{Rule: r})
	}
	f.swap(all)
}

// WithoutFaults calls do. Rules neither fail nor count the operations in it, so that a test can inspect the disk.
func (f *Faulty) WithoutFaults(do func()) {
	rules := f.swap(nil)
	defer f.swap(rules)
	do()
}

func (f *Faulty) swap(rules []*countedRule) (before []*countedRule) {
	f.mu.Lock()
	defer f.mu.Unlock()
	before, f.mu.rules = f.mu.rules, rules
	return before
}

// apply counts an operation and returns the rule that it meets, a zero one if there is none. It blocks if the rule says
// so.
func (f *Faulty) apply(op Op, path string, at int64, size int) Rule {
	met := Rule{}
	f.mu.Lock()
	for _, r := range f.mu.rules {
		if !r.matches(op, path, at, size) {
			continue
		}
		if r.hits() && met.Ops == 0 { // the first one decides
			met = r.Rule
		}
	}

	f.mu.Unlock()
	if met.Hang != nil {
		<-met.Hang
	}
	return met
}

// matches reports whether a rule matches an operation.
func (r *Rule) matches(op Op, path string, at int64, size int) bool {
	if r.Ops&op == 0 || !strings.Contains(path, r.Path) {
		return false
	}
	return r.To == 0 || op&(OpRead|OpWrite) == 0 || (at < r.To && at+int64(size) > r.From)
}

// hits counts an operation that the rule matches, and reports whether the rule applies to it.
func (r *countedRule) hits() bool {
	r.count++
	return r.count > r.After && (r.Times == 0 || r.count <= r.After+r.Times)
}

// injectedError returns the error that a rule injects into an operation that reads and writes no data.
func (f *Faulty) injectedError(op Op, what, path string) error {
	if rule := f.apply(op, path, 0, 0); rule.Err != nil {
		return fmt.Errorf("%s %s: %w", what, path, rule.Err)
	}
	return nil
}

// try calls do, unless a rule injects an error.
func (f *Faulty) try(op Op, what, path string, do func() error) error {
	if err := f.injectedError(op, what, path); err != nil {
		return err
	}
	return do()
}

// Create implements FS.
func (f *Faulty) Create(name string) (vfs.File, error) {
	return f.file(OpCreate, "create", name, f.FS.Create)
}

// Open implements FS.
func (f *Faulty) Open(name string) (vfs.File, error) { return f.file(OpOpen, "open", name, f.FS.Open) }

func (f *Faulty) file(op Op, what, name string, open func(string) (vfs.File, error)) (vfs.File, error) {
	if err := f.injectedError(op, what, name); err != nil {
		return nil, err
	}
	file, err := open(name)
	if err != nil {
		return nil, err
	}
	return &faultyFile{File: file, f: f, name: name}, nil
}

// Remove implements FS.
func (f *Faulty) Remove(name string) error {
	return f.try(OpRemove, "remove", name, func() error { return f.FS.Remove(name) })
}

// RemoveAll implements FS.
func (f *Faulty) RemoveAll(name string) error {
	return f.try(OpRemove, "remove", name, func() error { return f.FS.RemoveAll(name) })
}

// Rename implements FS.
func (f *Faulty) Rename(from, to string) error {
	return f.try(OpRename, "rename", from+" "+to, func() error { return f.FS.Rename(from, to) })
}

// MkdirAll implements FS.
func (f *Faulty) MkdirAll(name string) error {
	return f.try(OpMkdir, "make directory", name, func() error { return f.FS.MkdirAll(name) })
}

// List implements FS.
func (f *Faulty) List(dir string) ([]string, error) {
	if err := f.injectedError(OpList, "list", dir); err != nil {
		return nil, err
	}
	return f.FS.List(dir)
}

// SyncDir implements FS.
func (f *Faulty) SyncDir(dir string) error {
	return f.try(OpSyncDir, "sync directory", dir, func() error { return f.FS.SyncDir(dir) })
}

// Lock implements FS.
func (f *Faulty) Lock(name string) (io.Closer, error) {
	if err := f.injectedError(OpLock, "lock", name); err != nil {
		return nil, err
	}
	return f.FS.Lock(name)
}

// faultyFile is an open file with faults. Size and Close never fail by rule.
type faultyFile struct {
	vfs.File
	f    *Faulty
	name string
}

func (f *faultyFile) ReadAt(b []byte, at int64) (int, error) {
	rule := f.f.apply(OpRead, f.name, at, len(b))
	if rule.Err != nil {
		return 0, fmt.Errorf("read %s at %d: %w", f.name, at, rule.Err)
	}
	n, err := f.File.ReadAt(b, at)
	if rule.Flip && n > 0 {
		b[n/2] ^= 1 << (n % 8)
	}
	return n, err
}

func (f *faultyFile) WriteAt(b []byte, at int64) (n int, err error) {
	rule := f.f.apply(OpWrite, f.name, at, len(b))
	if rule.Err == nil {
		return f.File.WriteAt(b, at)
	}
	if rule.Torn {
		if n, err = f.File.WriteAt(b[:len(b)/2], at); err != nil {
			return n, err
		}
	}
	return n, fmt.Errorf("write %s at %d: %w", f.name, at, rule.Err)
}

func (f *faultyFile) Sync() error { return f.f.try(OpSync, "sync", f.name, f.File.Sync) }

func (f *faultyFile) Truncate(size int64) error {
	return f.f.try(OpTruncate, "truncate", f.name, func() error { return f.File.Truncate(size) })
}

func (f *faultyFile) Preallocate(size int64) error {
	return f.f.try(OpTruncate, "preallocate", f.name, func() error { return f.File.Preallocate(size) })
}
