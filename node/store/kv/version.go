package kv

import (
	"errors"
	"fmt"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/version"
)

// ErrMemberTooOld is returned for a command that would raise the cluster version beyond what a member supports.
var ErrMemberTooOld = errors.New("a member does not support the cluster version")

// Version returns the cluster version at the store's position in the log.
func (s *Store) Version() version.Version { return s.published.Load().meta.version }

// Version returns the cluster version of the view's state.
func (v *View) Version() version.Version { return v.meta.version }

// SupportedVersions returns Options.Versions.
func (s *Store) SupportedVersions() version.Range { return s.opts.Versions }

// MemberVersions returns the members' supported versions, as recorded by the last command.VersionChange. The caller
// must not modify the result.
func (s *Store) MemberVersions() []command.MemberVersions { return s.published.Load().meta.members }

// changeVersions applies a command.VersionChange. The new version applies from the next entry on, even within this
// batch.
func (b *batch) changeVersions(c *command.Command) error {
	if c.Versions.Raise && c.Version > b.meta.version {
		for _, m := range c.Versions.Members {
			if !m.Supported.Contains(c.Version) {
				return fmt.Errorf("raise the cluster version to %v: member %016x supports %v: %w",
					c.Version, m.Member, m.Supported, ErrMemberTooOld)
			}
		}
		b.meta.version = c.Version
	}

	b.meta.members = c.Versions.Members
	b.meta.hashRow(&b.buf, rowVersion(), command.AppendMemberVersions(b.meta.versionRow(), b.meta.members))
	return nil
}

// versionRow returns the value of the row that holds the cluster version.
func (m *meta) versionRow() []byte { return command.AppendVersion(nil, m.version) }

// decodeVersion decodes the cluster version at the start of the version row or the applied row. The error is a
// version.UnsupportedError or ErrCorrupt.
func decodeVersion(d *codec.Decoder, supported version.Range) (version.Version, error) {
	v := command.DecodeVersion(d)
	if d.Failed() {
		return 0, fmt.Errorf("invalid cluster version: %w", ErrCorrupt)
	}
	return v, supported.Check(v)
}
