package backup_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// This file contains the reference model for TestModel (model_test.go). The test records every state that a cluster
// passes through, and compares each restored store with those states.

// state is the expected content of a store. It shares no logic with package kv. A state is immutable once it has been
// added to a history.
type state struct {
	// reachedAt is the true time at which the cluster reached this state.
	reachedAt time.Time
	revision  int64
	keys      map[string]version
	leases    map[int64]int64 // TTL by ID
	roles     []string
	// nonRenewable lists the IDs of the leases that the cluster was restored with. Puts cannot use these leases.
	nonRenewable []int64
}

// version is the current version of a key, with its create revision, mod revision, version number and lease ID.
type version struct {
	value                      string
	create, mod, number, lease int64
}

// next returns a copy of s that starts at the current time.
func (s *state) next() *state {
	return &state{
		reachedAt:    time.Now(),
		revision:     s.revision,
		keys:         maps.Clone(s.keys),
		leases:       maps.Clone(s.leases),
		roles:        slices.Clone(s.roles),
		nonRenewable: s.nonRenewable,
	}
}

// apply applies the command to s. It supports only what the test writes: granting or revoking one lease, adding a role,
// and unconditional puts and deletions of single keys.
func (s *state) apply(c command.Command) {
	before := maps.Clone(s.keys)
	switch {
	case c.Grant != nil:
		s.leases[c.Grant.ID] = c.Grant.TTL
	case c.Revoke != nil:
		delete(s.leases, c.Revoke.Leases[0])
		maps.DeleteFunc(s.keys, func(_ string, v version) bool { return v.lease == c.Revoke.Leases[0] })
	case c.Auth != nil:
		s.roles = slices.Sorted(slices.Values(append(s.roles, c.Auth.Role)))
	}

	for _, op := range c.Txn.Success {
		if op.Delete != nil {
			delete(s.keys, string(op.Delete.Key))
			continue
		}

		v, exists := s.keys[string(op.Put.Key)]
		if !exists {
			v.create = s.revision + 1
		}
		v.value = string(op.Put.Value)
		v.mod = s.revision + 1
		v.number++
		v.lease = op.Put.Lease
		s.keys[string(op.Put.Key)] = v
	}

	// As in etcd, only a command that changes a key creates a revision.
	if !maps.Equal(before, s.keys) {
		s.revision++
	}
}

// readState reads the store's content into a state. It does not set the revision.
func readState(store *kv.Store) (*state, error) {
	view := store.View()
	defer view.Close()

	s := &state{keys: map[string]version{}, leases: map[int64]int64{}}
	for _, role := range store.Auth().Roles() {
		s.roles = append(s.roles, role.Name)
	}
	err := view.Leases(func(l kv.Lease) bool {
		s.leases[l.ID] = l.TTL
		if l.NonRenewable {
			s.nonRenewable = append(s.nonRenewable, l.ID)
		}
		return true
	})
	if err != nil {
		return nil, err
	}

	return s, view.CurrentFrom(nil, func(k kv.KeyValue) bool {
		s.keys[string(k.Key)] = version{
			value:  string(k.Value),
			create: int64(k.CreateRevision),
			mod:    int64(k.ModRevision),
			number: k.Version,
			lease:  k.Lease,
		}
		return true
	})
}

func (s *state) String() string {
	var keys []string
	for _, key := range slices.Sorted(maps.Keys(s.keys)) {
		keys = append(keys, fmt.Sprintf("%s=%v", key, s.keys[key]))
	}
	return fmt.Sprintf("revision %d: %s, leases %v, roles %v", s.revision, strings.Join(keys, " "), s.leases, s.roles)
}

// history is the sequence of states of one cluster run. After a rollback, it includes the states up to the rollback
// point.
type history struct {
	cluster string
	states  []*state
}

func (h *history) last() *state { return h.states[len(h.states)-1] }

// during returns the states that were current at any time between from and until.
func (h *history) during(from, until time.Time) []*state {
	var found []*state
	for i, s := range h.states {
		endedBefore := i+1 < len(h.states) && h.states[i+1].reachedAt.Before(from)
		if !endedBefore && !s.reachedAt.After(until) {
			found = append(found, s)
		}
	}
	return found
}
