package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/version"
)

// ErrCannotFinalize matches the errors of Finalize that name a member which is in the way. Nothing was proposed.
var ErrCannotFinalize = errors.New("cannot finalize the upgrade")

// Finalize raises the cluster version, unless it is that high already. Every member must be connected to this one and
// support the version. The recorded versions are not enough: a member that is down may be on its way back to the
// previous release, and could not return. Errors: ErrCannotFinalize, and the errors of runner.Runner.Propose.
func (s *Service) Finalize(ctx context.Context, to version.Version) error {
	now, err := s.SettledMembers(ctx)
	if err != nil {
		return fmt.Errorf("no leader confirms the membership: check that all members run, and try again: %w", err)
	}
	if s.Store.Version() >= to {
		return nil
	}

	connected := s.connectedVersions()
	for _, x := range now.Members {
		supported, ok := connected[x.ID]
		switch {
		case x.Unassigned:
			return fmt.Errorf("%w to %v: member %v was added but has not started: start it or remove it",
				ErrCannotFinalize, to, x.ID)
		case !ok || !s.answers(ctx, x.ID):
			return fmt.Errorf("%w to %v: member %s (%v) is not connected: start it, update its URL or remove it",
				ErrCannotFinalize, to, x.Name, x.ID)
		case !supported.Contains(to):
			return fmt.Errorf("%w to %v: member %s (%v) runs Raftsman %v: upgrade it first",
				ErrCannotFinalize, to, x.Name, x.ID, supported.Highest)
		}
	}

	result, err := s.Runner.Propose(ctx, command.Command{
		Version:  to,
		Versions: &command.VersionChange{Members: s.versionsOf(now, connected), Raise: true},
	})
	if err := cmp.Or(err, result.Err); err != nil {
		return fmt.Errorf("raise the cluster version to %v: %w; try again, and keep the new release on all members",
			to, err)
	}

	s.Logger.Info("raised the cluster version", "version", to.String())
	return nil
}

// FinalizeUpgrade is Finalize for a client, to the newest release of any member. If this member still has the previous
// release it therefore fails, instead of reporting that all is done. Under an operator it returns
// *outcome.ManagedError.
func (s *Service) FinalizeUpgrade(ctx context.Context) (from, to version.Version, _ error) {
	if s.Managed {
		return 0, 0, &outcome.ManagedError{Instead: "run `kubectl raft finalize-upgrade -n NAMESPACE NAME`"}
	}

	from = s.Store.Version()
	to = from
	for _, m := range s.versionsOf(s.Members(), s.connectedVersions()) {
		to = max(to, m.Supported.Highest)
	}
	return from, to, s.Finalize(ctx, to)
}

// answers reports whether a member answers now. Its connection outlasts a frozen or lost machine by some seconds.
func (s *Service) answers(ctx context.Context, id raft.MemberID) bool {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout/2)
	defer cancel()

	for _, p := range s.Transport.Peers() {
		if p.ID == id {
			peer, err := s.Transport.RequestIdentity(ctx, p.Address)
			return err == nil && peer.Member == id
		}
	}
	return id == s.Self.ID
}

// finalizeNew gives a new cluster the version of this release. If a member is in the way, the cluster keeps its
// version, and is finalized later like an upgraded one.
func (s *Service) finalizeNew(ctx context.Context) error {
	highest := s.Store.SupportedVersions().Highest
	if s.Store.Version() >= highest {
		return nil
	}

	// A store that is behind the log may not have applied the opening yet. The cluster is not new then.
	if err := s.Runner.Barrier(ctx); err != nil || s.Store.OpenToClients() {
		return err
	}
	if err := s.Finalize(ctx, highest); !errors.Is(err, ErrCannotFinalize) {
		return err
	}
	return nil
}

// publishVersions keeps the record of the members' versions up to date.
func (s *Service) publishVersions(ctx context.Context, now raft.Membership) {
	members := s.versionsOf(now, s.connectedVersions())
	if !slices.Equal(members, s.Store.MemberVersions()) {
		// After an error it is retried at a later tick.
		_, _ = s.Runner.Propose(ctx, command.Command{Versions: &command.VersionChange{Members: members}})
	}
}

// connectedVersions returns what this member and the connected peers support.
func (s *Service) connectedVersions() map[raft.MemberID]version.Range {
	all := map[raft.MemberID]version.Range{s.Self.ID: s.Store.SupportedVersions()}
	for _, p := range s.Transport.Peers() {
		if p.Connected {
			// The range of a handshake begins at the version that the peer had applied then.
			all[p.ID] = version.Range{Lowest: version.First, Highest: p.Versions.Highest}
		}
	}
	return all
}

// versionsOf returns the record for a membership. A member that is not connected keeps its last one, if it has one.
func (s *Service) versionsOf(m raft.Membership, connected map[raft.MemberID]version.Range) []command.MemberVersions {
	var all []command.MemberVersions
	for _, x := range m.Members {
		supported := cmp.Or(connected[x.ID], s.RecordedVersions(x.ID))
		if supported != (version.Range{}) {
			all = append(all, command.MemberVersions{Member: uint64(x.ID), Supported: supported})
		}
	}
	return all
}

// RecordedVersions returns what a member supported when the leader last saw it, or the zero range.
func (s *Service) RecordedVersions(id raft.MemberID) version.Range {
	for _, m := range s.Store.MemberVersions() {
		if m.Member == uint64(id) {
			return m.Supported
		}
	}
	return version.Range{}
}
