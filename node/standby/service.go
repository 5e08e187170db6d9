package standby

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/archive"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/metrics"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/version"
)

// Config specifies what a standby follows.
type Config struct {
	// Location is the source's backup location. It defaults to the location of the member's own archive.
	Location string
	// IdentityFile holds the age private keys for an encrypted location.
	IdentityFile string
	// PublicKeyFile holds the keys of which one must have signed each object, besides the member's own signing
	// key. Without it, any object in a Location is accepted.
	PublicKeyFile string
}

// Member provides the Service's access to the member that it runs in.
type Member struct {
	Log    Log
	Store  *kv.Store
	Access *Access
	// Cluster returns the cluster ID.
	Cluster func() string
	// Archive configures the member's own archive, and Archiver, which may be nil, runs it.
	Archive  archive.Config
	Archiver *archive.Archiver
	// Migrate, unless it is nil, is called on the leader of a standby that has no location. It copies a live source
	// until ctx is done, which happens when the term or the standby ends.
	Migrate func(ctx context.Context, term uint64)

	Clock        func() time.Time
	OpenLocation func(location string) (objectstore.Store, error)
	Logger       logr.Logger
}

// Service runs a standby's work on one member. It is safe for concurrent use.
type Service struct {
	cfg    Config
	member Member

	leaderReport atomic.Pointer[leaderReport]
	mu           struct {
		sync.Mutex
		changed chan struct{} // closed when the cluster's role or its request changes
	}
}

// leaderReport is the part of the status that only the leader knows.
type leaderReport struct {
	term              uint64
	phase             admin.StandbyPhase
	location, owner   string
	sourceRevision    int64
	isReleased        bool
	isVerified        bool
	problem, obstacle string
}

// New returns the member's Service.
func New(cfg Config, m Member) *Service {
	s := &Service{cfg: cfg, member: m}
	s.mu.changed = make(chan struct{})
	return s
}

// RoleChanged must be called after the store has applied a command.RoleRequest, or has ended a standby. It does not
// block.
func (s *Service) RoleChanged() {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.mu.changed)
	s.mu.changed = make(chan struct{})
}

// leadershipInterval is how often a member checks whether it has won or lost the leadership.
const leadershipInterval = 200 * time.Millisecond

// await returns when ctx is done, or when isMet holds. The condition may depend on the cluster's role, and on the
// leadership while the cluster is a standby.
func (s *Service) await(ctx context.Context, isMet func() bool) {
	for {
		s.mu.Lock()
		changed := s.mu.changed
		s.mu.Unlock()

		if isMet() {
			return
		}
		var tick <-chan time.Time
		if s.member.Store.IsStandby() {
			tick = time.After(leadershipInterval)
		}

		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-tick:
		}
	}
}

// Until returns a context that is canceled once isMet holds (see await). The caller must call stop.
func (s *Service) Until(ctx context.Context, isMet func() bool) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		s.await(ctx, isMet)
		cancel()
	})
	return ctx, func() {
		cancel()
		watching.Wait()
	}
}

// Run does the leader's work whenever this member leads a standby, until ctx is done.
func (s *Service) Run(ctx context.Context) {
	store, log := s.member.Store, s.member.Log
	for ctx.Err() == nil {
		var term uint64
		s.await(ctx, func() bool {
			term = log.LeaderTerm()
			return term != 0 && store.IsStandby() && store.OpenToClients()
		})

		// Without the barrier, the leader could act on a request that has been replaced long ago.
		switch {
		case ctx.Err() != nil || log.Barrier(ctx) != nil:
		case store.Standby().Request.IsMigration && s.member.Migrate != nil:
			leading, stop := s.Until(ctx, func() bool { return log.LeaderTerm() != term || !store.IsStandby() })
			s.member.Migrate(leading, term)
			stop()
		default:
			s.lead(ctx, term)
		}
	}
}

// Request records the role that a user wants the cluster to have. An *admin.Error means that nothing has changed.
func (s *Service) Request(ctx context.Context, r admin.RoleRequest) error {
	store := s.member.Store
	if err := s.member.Log.Barrier(ctx); err != nil {
		return err
	}

	now := store.Standby()
	request := command.RoleRequest{
		Promote:       !r.Standby,
		Confirmation:  r.Confirmation,
		Detach:        r.Detach,
		AwaitsRelease: r.AwaitsRelease,
		IsMigration:   now.Active && now.Request.IsMigration,
	}
	isInForce := now.Active && now.Request == request
	if isInForce || (!now.Active && request.Promote) {
		return nil
	}

	invalid := func(message string) error { return &admin.Error{Reason: admin.ReasonInvalid, Message: message} }
	switch {
	case r.Standby && (r.Confirmation != "" || r.Detach), r.Detach && r.Confirmation == "":
		return invalid("only a promotion takes a confirmation, and detaching needs one")
	case r.AwaitsRelease && (r.Standby || r.Confirmation != ""):
		return invalid("only a promotion without a confirmation can wait for a switchover")
	case !now.Active && cmp.Or(s.cfg.Location, s.member.Archive.Location) == "":
		return invalid("a standby needs a location to follow, and this cluster has no archive: enable it first")
	}
	return s.propose(ctx, request)
}

// BeginNew makes a cluster that has not been opened yet a standby without data.
func (s *Service) BeginNew(ctx context.Context, isMigration bool) error {
	if s.member.Store.IsStandby() {
		return nil
	}
	return s.propose(ctx, command.RoleRequest{IsMigration: isMigration})
}

func (s *Service) propose(ctx context.Context, request command.RoleRequest) error {
	if v := s.member.Store.Version(); v < version.Standbys {
		return &admin.Error{
			Reason: admin.ReasonUnsupported,
			Message: fmt.Sprintf("a standby needs the cluster version %v, but the cluster has %v: "+
				"upgrade all members, and finalize the upgrade", version.Standbys, v),
		}
	}

	result, err := s.member.Log.Propose(ctx, command.Command{Role: &request})
	return cmp.Or(err, result.Err)
}

// Status returns the member's report, or nil unless the cluster is a standby.
func (s *Service) Status() *admin.Standby {
	view := s.member.Store.View()
	defer view.Close()
	state := view.Standby()
	if !state.Active {
		return nil
	}

	st := &admin.Standby{
		Promote:       state.Request.Promote,
		AwaitsRelease: state.Request.AwaitsRelease,
		Confirmation:  state.Request.Confirmation,
		IsRefused:     state.Request.Confirmation != "" && !state.IsConfirmed(),
		IsMigration:   state.Request.IsMigration,
		Branch:        state.Note.Branch,
		Until:         untilOf(state),
	}
	if state.IsComplete() {
		st.Revision = int64(view.Revision())
	}
	if !st.Until.IsZero() {
		st.LagSeconds = max(s.member.Clock().Sub(st.Until).Seconds(), 0)
	}

	if r := s.leaderReport.Load(); r != nil && r.term == s.member.Log.LeaderTerm() {
		st.Phase = r.phase
		st.Location = r.location
		st.Owner = r.owner
		st.IsReleased = r.isReleased
		st.SignaturesVerified = r.isVerified
		st.SourceRevision = r.sourceRevision
		st.Problem = r.problem
		st.Obstacle = r.obstacle
	}
	return st
}

// untilOf returns the time up to which the store has the source's writes, or zero if that is unknown.
func untilOf(s kv.Standby) time.Time {
	if s.Note.Until == 0 || !s.IsComplete() {
		return time.Time{}
	}
	return time.Unix(s.Note.Until, 0).UTC()
}

// RegisterMetrics registers the metrics of a standby.
func (s *Service) RegisterMetrics(r *metrics.Registry) {
	r.Flag("raftsman_standby", "1 while the cluster is a standby, and serves no clients.", s.member.Store.IsStandby)

	gauge := func(name, help string, read func(*admin.Standby, metrics.Series)) {
		m := metrics.Metric{Name: name, Type: metrics.TypeGauge, Help: help + " Only the leader of a standby has it."}
		r.Register(m, func(series metrics.Series) {
			if status := s.Status(); status != nil && status.Phase != "" {
				read(status, series)
			}
		})
	}
	gauge("raftsman_standby_following",
		"1 if the standby follows its source's archive, or waits for a successor after a switchover.",
		func(st *admin.Standby, series metrics.Series) { series.Value(metrics.BoolToFloat(st.IsSettled())) })
	gauge("raftsman_standby_lag_seconds",
		"Age of the newest state of the source that the standby has.",
		func(st *admin.Standby, series metrics.Series) {
			if !st.Until.IsZero() && !st.IsReleased {
				series.Value(st.LagSeconds)
			}
		})
	gauge("raftsman_standby_lag_revisions",
		"Revisions that the source has archived, and that the standby lacks.",
		func(st *admin.Standby, series metrics.Series) { series.Value(float64(st.LagRevisions())) })
}
