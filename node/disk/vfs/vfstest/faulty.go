package vfstest

import (
	"fmt"
	"io"
	"strings"
	"sync"

	"raftsman.dev/node/disk/vfs"
)

// Op is a set of file system operations, as a bit mask.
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

// OpAny is the set of all operations. OpChange is the set of operations that change the disk.
const (
	OpAny = OpCreate | OpOpen | OpRemove | OpRename | OpMkdir | OpList | OpSyncDir | OpLock | OpRead | OpWrite |
		OpSync | OpTruncate
	OpChange = OpCreate | OpRemove | OpRename | OpMkdir | OpSyncDir | OpWrite | OpSync | OpTruncate
)

// Rule describes a fault to inject. It matches an operation that is in Ops and whose path contains Path. The path of a
// rename is the old path, a space, and the new path. The first After matching operations succeed, and the next Times
// operations fail. If Times is 0, all remaining operations fail.
type Rule struct {
	Ops   Op
	Path  string
	After int
	Times int
	// If To is set, the rule matches only those reads and writes that overlap the offsets from From to To.
	From, To int64
	// Err is wrapped by the returned error. If Torn is set, a failing write still writes its first half.
	Err  error
	Torn bool
	// Flip inverts one bit in the middle of the data that a read returns. The file is unchanged.
	Flip bool
	// Hang, if not nil, blocks the operation until the channel is closed. The operation then fails with Err, or
	// succeeds if Err is nil.
	Hang <-chan struct{}
}

// Faulty is a file system that injects faults according to rules. It never injects a fault into Free.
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

// NewFaulty returns a file system that injects faults into inner. If several rules apply to an operation, the first
// rule wins, but all of them count the operation.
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

// WithoutFaults calls do with the rules suspended, so that a test can inspect the disk. Operations during that call
// neither fail nor count.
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

// apply counts an operation, and returns the rule that applies to it, or the zero Rule. It blocks if that rule has Hang
// set.
func (f *Faulty) apply(op Op, path string, at int64, size int) Rule {
	applied := Rule{}
	f.mu.Lock()
	for _, r := range f.mu.rules {
		if !r.matches(op, path, at, size) {
			continue
		}
		if r.hits() && applied.Ops == 0 { // the first rule wins
			applied = r.Rule
		}
	}

	f.mu.Unlock()
	if applied.Hang != nil {
		<-applied.Hang
	}
	return applied
}

// matches reports whether the rule matches an operation, ignoring After and Times.
func (r *Rule) matches(op Op, path string, at int64, size int) bool {
	if r.Ops&op == 0 || !strings.Contains(path, r.Path) {
		return false
	}
	return r.To == 0 || op&(OpRead|OpWrite) == 0 || (at < r.To && at+int64(size) > r.From)
}

// hits counts a matching operation, and reports whether After and Times select it.
func (r *countedRule) hits() bool {
	r.count++
	return r.count > r.After && (r.Times == 0 || r.count <= r.After+r.Times)
}

// injectedError returns the error, if any, to inject into an operation that is not a read or a write.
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

// faultyFile is an open file of a Faulty. Faults are never injected into Size and Close.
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
